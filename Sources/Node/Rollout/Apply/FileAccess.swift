// FileAccess: tests whether this process can use a file as a configuration wants to, and names the cause and the remedy if it can't.
//
// Under systemd the cause is often the unit's sandbox, which the mount table reveals. It changes nothing, but may block on a file
// system, so it never runs on the control thread.

import Glibc
package import NodeConfiguration
package import NodeSupport
import Proxy

package struct FileAccess: Sendable, Equatable {
    package enum Use: String, Sendable { case read, run, append, store }

    package struct Failure: Sendable, Equatable {
        package enum Remedy: String, Sendable {
            /// The service takes the file over at its next start or reload.
            case reload
            /// The operator has to act.
            case `operator`
        }

        package var text: String
        package var remedy: Remedy

        package init(_ text: String, remedy: Remedy = .operator) {
            self.text = text
            self.remedy = remedy
        }
    }

    package let use: Use
    package let path: String

    package init(_ use: Use, _ path: String) { (self.use, self.path) = (use, path) }

    /// nil for a script's argument, which only the script knows how to use.
    package init?(_ file: NamedFile) {
        if file.kind == .command, file.command.isEmpty { return nil }
        self.init([.command: .run, .log: .append, .data: .store][file.kind] ?? .read, Disk.absolute(file.path))
    }

    /// The error message, with cause and remedy; nil if the access works.
    package var problem: String? { failure?.text }

    package var failure: Failure? {
        let verb = [.read: "read", .run: "run", .append: "open", .store: "use the directory"][use] ?? ""
        let found: Failure?
        do { found = try test().map { Failure($0) } } catch { found = cause(of: error) ?? Failure(reason(error)) }
        return found.map { Failure("can't \(verb) \(path.printable): \($0.text)", remedy: $0.remedy) }
    }

    /// The same, but only if the sandbox or the service's user is the cause.
    var sandboxProblem: String? {
        do { _ = try test() } catch { if cause(of: error) != nil { return problem } }
        return nil
    }

    /// - Returns: a problem that no system call reports.
    private func test() throws(DiskError) -> String? {
        switch use {
        case .read:
            try Disk.requireAccess(path, R_OK)
            let folder = Disk.names(in: path).map { CertificateFolder.entries(path, $0) { Disk.names(in: $0) ?? [] } }
            for file in (folder ?? []).flatMap(\.paths) { try Disk.requireAccess(file, R_OK) }
        case .run:
            try Disk.requireAccess(path, X_OK)
            guard Disk.isRegularFile(path) else { return "it is not a regular file" }
            do {
                return Self.interpreterProblem(try Disk().read(path, limit: 1 << 20))
            } catch {
                // A file that is too large to read here is a binary.
                if error.code == EACCES { throw error }
            }
        case .append, .store:
            if Mount.containing(Disk.target(of: path))?.root.contains("/systemd-private-") == true {
                return "the service has its own temporary directories (PrivateTmp), which are deleted when it stops"
            }
            guard let mode = Disk.mode(of: path) else {
                try Disk().rehearseCreating(in: Disk.parent(of: Disk.target(of: path)))
                return nil
            }
            if (mode & S_IFMT == S_IFDIR) != (use == .store) { return System.explain(use == .store ? ENOTDIR : EISDIR) }
            try Disk.requireAccess(path, W_OK)
        }
        return nil
    }

    private func reason(_ error: DiskError) -> String {
        guard use == .run else { return error.reason }
        if error.code == EACCES { return Self.notExecutable }
        return error.reason + (path.contains(" ") ? "; write the script and each argument as a string of its own" : "")
    }

    // MARK: - Causes

    private func cause(of error: DiskError) -> Failure? {
        sandboxCause(of: error).map { Failure($0) } ?? (error.code == EACCES ? ownerProblem(error.path) : nil)
    }

    private func sandboxCause(of error: DiskError) -> String? {
        let target = Disk.target(of: error.path)
        let folder = use == .store || Disk.names(in: target) != nil ? target : Disk.parent(of: target)
        // The service shouldn't see all of a home or of /tmp for one file. The dash lets it start when the path is gone.
        let isShared = folder.split(separator: "/").count < (folder.hasPrefix("/home/") ? 3 : 2)
        let bind =
            use == .read || use == .run ? "BindReadOnlyPaths=-\(isShared ? target : folder)" : "BindPaths=-\(folder)"
        let mount = Mount.containing(target)
        let isHome = ["/root", "/home", "/run/user"].contains(mount?.point)
        if mount?.root.contains("/inaccessible") == true || isHome && mount?.type == "tmpfs" && ServiceUnit.isOwn {
            guard isHome else {
                return "the service's InaccessiblePaths hides it; take it off that list with `systemctl edit triad`"
            }
            return "the service's ProtectHome hides \(mount?.point ?? ""). Move it to /etc/triad, or "
                + ServiceUnit.advice(["ProtectHome=tmpfs", bind])
                + (geteuid() == 0 ? "" : ". The user \(Self.user) also needs permission for it")
        }
        if mount?.root.contains("/systemd-private-") == true, error.code == ENOENT {
            return
                "the service has its own \(mount?.point ?? "") (PrivateTmp). Move it to /etc/triad, or \(ServiceUnit.advice([bind]))"
        }
        if error.code == EROFS, ServiceUnit.isOwn {
            let usual = use == .store ? Configuration.dataDirectory : PrivilegedChange.logFolder
            return
                "it is read-only for the service (ProtectSystem). Use \(usual), or \(ServiceUnit.advice(["ReadWritePaths=-\(folder)"]))"
        }
        return nil
    }

    /// Names the first directory on the way that this process may not enter, or the file itself.
    private func ownerProblem(_ path: String) -> Failure? {
        let target = Disk.target(of: path)
        func ancestors(_ path: String) -> [String] {
            path == "/" || path == "." ? [] : ancestors(Disk.parent(of: path)) + [path]
        }
        let directories = [path, target].flatMap { ancestors(Disk.parent(of: "/\(Disk.relative($0, to: "/") ?? "")")) }
        let closed = directories.first { Disk.mode(of: $0) != nil && access($0, X_OK) != 0 }
        guard let owner = Disk.owner(of: closed ?? target), let mode = Disk.mode(of: closed ?? target),
            owner.user != geteuid(),
            closed != nil || use != .run || mode & 0o111 != 0
        else { return nil }
        let ownership =
            "\(closed ?? target) belongs to \(Self.name(owner.user)) with mode \(String(mode & 0o777, radix: 8))"
        // The service's user owns that directory, so this process is an operator's command.
        if Disk.relative(target, to: "/etc/triad") != nil, Disk.owner(of: "/etc/triad")?.user != geteuid(),
            !ServiceUnit.isOwn
        {
            return Failure(
                "this command runs as the user \(Self.user), and \(ownership); use sudo, or give that user access")
        }
        // Another program's file must keep its owner.
        let isServiceFile = Disk.relative(target, to: "/etc/triad") != nil && closed == nil
        let remedy =
            if isServiceFile {
                "run `chown \(Self.user) \(target)` or `systemctl reload triad`"
            } else if use == .append || use == .store {
                "use \(use == .store ? Configuration.dataDirectory : PrivilegedChange.logFolder), or give that user write access"
            } else {
                "copy the file to /etc/triad (for a certificate, in the renewal hook), or give that user access"
            }
        return Failure(
            "Triad runs as the user \(Self.user), and \(ownership); \(remedy)",
            remedy: isServiceFile ? .reload : .operator)
    }

    private static var user: String { name(geteuid()) }

    private static func name(_ user: uid_t) -> String {
        let accounts = String(decoding: (try? Disk().read("/etc/passwd", limit: 16 << 20)) ?? [], as: UTF8.self)
        let lines = accounts.split(separator: "\n").map { $0.split(separator: ":", omittingEmptySubsequences: false) }
        return lines.first { $0.count > 2 && $0[2] == "\(user)" }.map { String($0[0]) } ?? "\(user)"
    }

    // MARK: - Scripts

    static let notExecutable = "it is not executable; run `chmod +x` on it"

    /// Why the kernel couldn't start a file with this content; nil if it could.
    static func interpreterProblem(_ bytes: [UInt8]) -> String? {
        if bytes.prefix(256).contains(0) { return nil }
        guard bytes.starts(with: "#!".utf8) else { return "its first line must name an interpreter, such as #!/bin/sh" }
        let line = bytes.dropFirst(2).prefix(256).prefix { $0 != 10 }
        if line.last == 13 { return "it has Windows line endings; convert it with dos2unix" }
        let words = String(decoding: line, as: UTF8.self).split(whereSeparator: \.isWhitespace).map(String.init)
        let interpreter = words.first ?? ""
        if access(interpreter, X_OK) != 0 {
            return FileAccess(.read, interpreter).sandboxProblem
                ?? "its interpreter \(interpreter.printable) is missing"
        }
        guard interpreter.hasSuffix("/env"), words.count == 2, !words[1].contains("/"), !words[1].hasPrefix("-"),
            Subprocess.find(words[1]) == nil
        else { return nil }
        return "its interpreter \(words[1].printable) is not in the node's PATH"
    }
}

extension DiskError {
    /// The description, or the cause and remedy if the sandbox or the file's owner keeps this process from reading it.
    package var explained: String { (code == EACCES ? FileAccess(.read, path).sandboxProblem : nil) ?? description }
}

extension ConfigurationProblems {
    /// Replaces each error about a file that the sandbox or the service's user keeps from this process with that cause.
    package func explained(by files: [NamedFile]) -> ConfigurationProblems {
        var problems = self
        for (index, problem) in all.enumerated() where problem.unreadableFile != nil || problem.path.isEmpty {
            // An error about a certificate's key is reported at the key that names the certificate.
            let named = files.filter { $0.key == problem.path || $0.path == problem.unreadableFile }
            let causes = named.compactMap { file in FileAccess(file)?.sandboxProblem.map { (file.key, $0) } }
            // The configuration file itself has no key. An error with a position shows that it was read.
            let own =
                problem.path.isEmpty && problem.position == nil
                ? FileAccess(.read, Disk.absolute(problem.file)).sandboxProblem.map { ("", $0) } : nil
            if let cause = causes.first ?? own { (problems.all[index].path, problems.all[index].text) = cause }
        }
        return problems
    }
}
