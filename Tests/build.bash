# build.bash: the builds that Tests/run and Tests/simulate share.
# shellcheck shell=bash disable=SC2034

# shellcheck source=cluster/build.bash
. cluster/build.bash

# The built tests. Several `swift test` at once would compete for the build database.
swift_tests=(env NO_COLOR=1 .build/tests/debug/triadPackageTests.xctest --testing-library swift-testing)

build_swift_tests() { build_debug --build-tests; }
