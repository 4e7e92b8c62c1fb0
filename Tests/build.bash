# build.bash: the builds that Tests/run and Tests/simulate share.
# shellcheck shell=bash disable=SC2034

# shellcheck source=cluster/build.bash
. cluster/build.bash

# The built tests. Several `swift test` at once would compete for the build database.
# The tests create thousands of data planes. The thresholds make calloc map their large, sparse tables instead of clearing them.
swift_tests=(env NO_COLOR=1 MALLOC_MMAP_THRESHOLD_=262144 MALLOC_TRIM_THRESHOLD_=8388608
    .build/tests/debug/triadPackageTests.xctest --testing-library swift-testing)

build_swift_tests() { build_debug --build-tests; }
