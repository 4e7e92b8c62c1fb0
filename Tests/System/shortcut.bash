# shortcut.bash: sourced by the commands that run one file of system tests on a binary that is already built.
# shellcheck shell=bash

[[ " $* " != *" --help "* && " $* " != *" -h "* ]] || exec sed -n '2,/^set/{/^#/s/^# \{0,1\}//p}' "$0"

# run_file FILE BUILD ARGUMENTS: tests .build/BUILD/triad, unless the arguments have --binary. Their paths may be relative.
run_file() {
    local caller=$PWD root
    cd "$(dirname "${BASH_SOURCE[0]}")/../.." || exit
    root=$PWD
    . Tests/packages.bash
    install_python_packages
    cd "$caller" || exit
    exec "$root/$venv/bin/pytest" --verbose --config-file "$root/Tests/System/pytest.ini" "$root/Tests/System/$1" \
        --binary "$root/.build/$2/triad" "${@:3}"
}
