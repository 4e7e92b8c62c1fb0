# packages.bash: installs what a script of this folder needs beside the program; sourced, never run.
#
#   install_missing PROGRAM[=PACKAGE]…     nothing is done where all programs are there already
#
# PROGRAM may be a file's path. Installs with apt-get, as root; elsewhere it says what is missing and ends the script.

script=${0##*/}

fail() {
    printf '%s: %s\n' "$script" "$1" >&2
    exit 1
}

# The links by which systemd and SysV init start services at boot.
boot_links() {
    { find /etc/systemd/system /etc/systemd/user /etc/rc?.d/S* -type l ! -lname /dev/null 2>/dev/null || true; } | sort
}

disable_services_since() { # BOOT_LINKS
    local link
    comm -13 <(echo "$1") <(boot_links) | while read -r link; do
        # A SysV service without any link would be enabled again by its next upgrade.
        if [[ $link = /etc/rc* ]]; then mv "$link" "${link/.d\/S/.d/K}"; else rm "$link"; fi
    done
}

# Debian's packages start their services, on port 80 perhaps, and enable them for the next boot. This does neither.
install_without_services() (
    policy=/usr/sbin/policy-rc.d
    links=$(boot_links)
    # A mirror that doesn't answer once, or somebody else's apt-get, is no reason to fail.
    patient=(-qq -o Acquire::Retries=5 -o DPkg::Lock::Timeout=300)
    trap 'disable_services_since "$links"' EXIT
    # An existing policy is the administrator's.
    if [ ! -e $policy ]; then
        trap 'rm $policy; disable_services_since "$links"' EXIT
        printf '#!/bin/sh\nexit 101\n' >$policy
        chmod +x $policy
    fi
    apt-get "${patient[@]}" update \
        && DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1 apt-get "${patient[@]}" install -y --no-install-recommends "$@"
)

install_missing() {
    local one program missing=() output
    for one; do
        program=${one%%=*}
        if [[ $program = /* ]]; then [ -e "$program" ]; else command -v "$program" >/dev/null; fi || missing+=("${one#*=}")
    done
    [ ${#missing[@]} -gt 0 ] || return 0
    [ "$(id -u)" = 0 ] && command -v apt-get >/dev/null \
        || fail "please install what is missing (on Debian and Ubuntu: sudo apt-get install ${missing[*]})"
    echo "installing ${missing[*]}" >&2
    output=$(install_without_services "${missing[@]}" 2>&1) \
        || fail "apt-get could not install ${missing[*]}: $(tail -n 5 <<<"$output")"
}

# For a program that Debian lacks, or has only in an old version. Without micromamba the caller uses the system's, or skips it.
install_from_conda() { # PROGRAM VERSION [PROJECT_DIRECTORY]
    local prefix=${3-$PWD}/.build/$1
    PATH=$prefix/bin:$PATH
    [ -x "$prefix/bin/$1" ] || ! command -v micromamba >/dev/null \
        || micromamba create --quiet --yes --prefix "$prefix" --channel conda-forge "$1=$2"
}
