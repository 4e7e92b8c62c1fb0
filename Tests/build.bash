# build.bash: the builds that Tests/run and Tests/simulate share.
# shellcheck shell=bash disable=SC2034

# shellcheck source=cluster/build.bash
. cluster/build.bash

# The built tests. Several `swift test` at once would compete for the build database.
swift_tests=(env NO_COLOR=1 .build/tests/debug/triadPackageTests.xctest --testing-library swift-testing)

# A directory of its own lets this build run beside the release build. SwiftPM finds the tests through the index of our modules.
build_swift_tests() { build_whole_modules --build-tests --scratch-path .build/tests -Xswiftc -index-ignore-system-modules; }
