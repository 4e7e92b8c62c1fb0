// Shell: runs a shell command for a test.

import Glibc

@discardableResult func runShell(_ command: String) -> Int32 { system(command) }
