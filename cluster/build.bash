# build.bash: the quickest ways to build from nothing. Sourced by cluster/demo, cluster/package and the test scripts.
# shellcheck shell=bash

# with_progress sets this to false.
is_build_quiet=true

# The compiler is about 5% faster with huge pages and a larger cache in malloc.
swift_build() {
    if $is_build_quiet; then set -- --quiet "$@"; fi
    GLIBC_TUNABLES=glibc.malloc.hugetlb=1:glibc.malloc.top_pad=67108864:glibc.malloc.tcache_count=1000 swift build "$@"
}

# A debug build that compiles each module as a whole. That takes much less time than file by file, but isn't incremental.
build_whole_modules() {
    swift_build -debug-info-format none "$@" \
        -Xswiftc -whole-module-optimization -Xswiftc -disable-batch-mode -Xswiftc -num-threads -Xswiftc 2 \
        -Xswiftc -no-emit-module-separately-wmo 2>&1 | sed --unbuffered '/^remark: Incremental compilation/d' >&2
}

# The build in .build/tests, which the demo and the tests share: with any other flag, each would compile all modules again.
# A directory of its own lets it run beside the release build. SwiftPM finds the tests through the index of our modules.
build_debug() { build_whole_modules "$@" --scratch-path .build/tests -Xswiftc -index-ignore-system-modules; }

# with_progress BUILD...: runs one of these functions, and prints the elapsed time and the latest step every 15 seconds. SwiftPM itself
# is silent while it compiles a module, which can take minutes. Needs `set -o pipefail`.
with_progress() {
    local is_build_quiet=false begin=$SECONDS shown=$SECONDS step='planning the build' line='' part
    "$@" 2>&1 | while true; do
        if IFS= read -r -t 1 part; then
            line+=$part
            if [[ $line =~ ^\[[0-9]+/[0-9]+\] ]]; then step=$line; else printf '%s\n' "$line"; fi
            line=''
        elif (($? > 128)); then
            # The timeout may come in the middle of a line.
            line+=$part
        else
            printf %s "$line$part"
            break
        fi
        if ((SECONDS - shown >= 15)); then
            shown=$SECONDS
            printf '%3dm%02ds  %s\n' $(((shown - begin) / 60)) $(((shown - begin) % 60)) "$step"
        fi
    done >&2
}

command -v swift >/dev/null || {
    echo "${0##*/}: swift isn't on the PATH. Install Swift 6.3 from https://www.swift.org/install" >&2
    exit 1
}
