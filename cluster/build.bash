# build.bash: the quickest ways to build from nothing. Sourced by cluster/demo and the test scripts.
# shellcheck shell=bash

# The compiler is about 5% faster with huge pages and a larger cache in malloc.
swift_build() {
    GLIBC_TUNABLES=glibc.malloc.hugetlb=1:glibc.malloc.top_pad=67108864:glibc.malloc.tcache_count=1000 swift build --quiet "$@"
}

# A debug build that compiles each module as a whole. That takes much less time than file by file, but isn't incremental.
build_whole_modules() {
    swift_build -debug-info-format none "$@" \
        -Xswiftc -whole-module-optimization -Xswiftc -disable-batch-mode -Xswiftc -num-threads -Xswiftc 2 \
        -Xswiftc -no-emit-module-separately-wmo 2>&1 | sed '/^remark: Incremental compilation/d' >&2
}

command -v swift >/dev/null || {
    echo "${0##*/}: swift isn't on the PATH. Install Swift 6.3 from https://www.swift.org/install" >&2
    exit 1
}
