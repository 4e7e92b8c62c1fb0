// KeepalivedKnown: keepalived statements that map to no configuration key, in one table per block type (see
// keepalived.conf(5)). A statement that is in no table is NOT CONVERTED.

enum KeepalivedKnown {
    /// Returns nil if the statement is unknown in this type of block.
    static func outcome(_ words: inout ImportWords, in block: String) -> ImportNote.Outcome? {
        blocks[block]?.outcome(&words)
    }

    private static let blocks: [String: ImportTable] = [
        "": sections, "vrrp_instance": instances, "vrrp_sync_group": instances, "global_defs": globals, "group": names,
        "track_script": tracked, "track_process": tracked, "track_file": tracked, "authentication": keys,
        "auth_hmac": keys, "vrrp_script": scripts, "unused script": unusedScripts, "virtual_server": services,
    ]

    private static let announced = "the new owner announces the VIP after 0ms, 50ms, 200ms and 1s, then every 10s"
    private static let gossip = "the defaults of gossip.heartbeat (30ms) and gossip.lease (150ms) are faster"
    private static let signed = "every datagram is signed with the gossip key (`triad keygen > gossip.key`)"
    private static let death = "the nodes detect failures with heartbeats; see gossip.heartbeat and gossip.lease"
    private static let replicated = "the nodes replicate the connections of frontends that the kernel forwards"
    private static let weights = "priorities are static: a node that fails a check hands the VIP to one that passes"

    private static let sections = ImportTable(
        notNeeded: [
            ("the service manager handles processes and PID files", ["use_pid_dir", "child_wait_time *"]),
            (
                "keepalived ignores this outside global_defs",
                ["enable_script_security", "script_user …", "router_id *"]
            ),
        ],
        notConverted: [
            (
                "put static addresses and routes in the machine's network configuration",
                ["static_ipaddress", "static_routes", "static_rules", "track_group *"]
            ),
            (
                "included files aren't read; paste their contents here and import again",
                ["include *", "includer *", "includem *", "includew *", "includeb *", "includea *"]
            ),
            (death, ["bfd_instance *", "interface_up_down_delays", "linkbeat_interfaces"]),
            (announced, ["garp_group"]),
            (
                "a node runs in the network namespace that it is started in",
                ["net_namespace *", "net_namespace_ipvs *"]
            ),
            ("write a frontend for each address and port", ["virtual_server_group *"]),
            ("set the certificates of checks in backends[].check.tls", ["SSL"]),
            (
                "write a check in leadership.checks whose command reads the file",
                ["track_file *", "vrrp_track_file *"]
            ),
        ])

    private static let instances = ImportTable(
        notNeeded: [
            (signed, ["authentication", "auth_hmac"]),
            ("clusters are distinguished by name and key", ["virtual_router_id *"]),
            (gossip, ["advert_int *", "down_timer_adverts *", "lower_prio_no_advert …", "higher_prio_send_advert …"]),
            ("Triad doesn't preempt unless nodes[].priority is set", ["nopreempt"]),
            ("nodes[].priority controls preemption", ["preempt", "preempt yes"]),
            ("all VIPs move together", ["group", "global_tracking", "sync_group_tracking_weight"]),
            ("see the note for the tracked script, process or file", ["track_script", "track_process", "track_file"]),
            ("a node without a quorum releases the VIP", ["track_src_ip", "linkbeat_use_polling"]),
            (
                announced,
                [
                    "garp_master_delay *", "garp_master_repeat *", "garp_lower_prio_delay *",
                    "garp_lower_prio_repeat *", "garp_master_refresh *", "garp_master_refresh_repeat *",
                    "garp_interval *", "gna_interval *",
                ]
            ),
            (
                "the nodes use their own UDP protocol instead of VRRP",
                [
                    "version *", "native_ipv6", "checksum_compatibility *", "old_unicast_checksum …", "unicast_ttl *",
                    "unicast_fault_no_peer", "check_unicast_src", "skip_check_adv_addr …", "strict_mode …",
                    "kernel_rx_buf_size *", "mcast_dst_ip *", "v3_checksum_as_v2 …",
                ]
            ),
            ("this has no effect on the VIP", ["debug …", "accept", "promote_secondaries"]),
        ],
        differs: [
            (replicated, ["lvs_sync_daemon …", "lvs_sync_daemon_interface *"]),
            ("a node always releases the VIP when its link is down", ["dont_track_primary"]),
            (
                "the VIP uses the interface's own MAC address and is announced by gratuitous ARP",
                ["use_vmac …", "use_vmac_addr", "vmac_xmit_base", "use_ipvlan …", "garp_extra_if …"]
            ),
        ],
        notConverted: [
            ("the VIP accepts packets for every listening process", ["no_accept"]),
            (
                "put routes for packets sent from the VIP in vip.routes, and make the others static",
                ["virtual_routes", "virtual_rules"]
            ),
            (death, ["track_bfd"]),
        ])

    /// Lists of names.
    private static let names = ImportTable(notNeeded: [("all VIPs move together", ["*"])], notConverted: [])
    private static let tracked = ImportTable(
        notNeeded: [("see the note for the tracked script, process or file", ["*"])],
        differs: [(weights, ["* weight *"])], notConverted: [])
    private static let keys = ImportTable(
        notNeeded: [
            (
                signed,
                ["auth_type *", "auth_pass *", "key * *", "active_key *", "anti_replay *", "time_window *", "mode *"]
            )
        ], notConverted: [])
    private static let scripts = ImportTable(
        notNeeded: [("this is the default", ["quorum 1", "param_match exact"])],
        differs: [
            (weights, ["weight *"]), ("checks run as the service's user, without capabilities", ["user …"]),
            ("a check's first run decides its state", ["init_fail"]),
            (
                "the check runs every second; rise and fall delay the result",
                ["delay *", "fork_delay *", "terminate_delay *"]
            ),
        ],
        notConverted: [
            ("the check passes while one such process runs; count them in a script", ["quorum *", "quorum_max *"]),
            ("the check looks for the text anywhere in a command line; adjust its pgrep pattern", ["param_match *"]),
        ])
    private static let unusedScripts = ImportTable(
        notNeeded: [
            (
                "this block needs no check; see the note for its first line",
                [
                    "quorum_max *", "process …", "interval *", "timeout *", "weight *", "rise *", "fall *", "user …",
                    "init_fail", "param_match *", "quorum *", "delay *", "fork_delay *", "terminate_delay *",
                    "full_command",
                ]
            )
        ], notConverted: [])

    /// Statements that `virtual_server`, `real_server` and the checkers have in common.
    private static let services = ImportTable(
        notNeeded: [
            ("each node schedules its checks independently", ["warmup …"]),
            (
                "this is the default",
                ["quorum 1", "hysteresis 0", "uthreshold 0", "lthreshold 0", "persistence_granularity 255.255.255.255"]
            ),
            ("the address has the family", ["ip_family *"]),
            ("keepalived ignores this", ["nat_mask *"]),
            ("this has no effect on traffic", ["log_all_failures …", "omega", "sorry_server_inhibit"]),
            ("a server's open connections continue when it goes down", ["inhibit_on_failure …"]),
        ],
        differs: [
            ("while a server's health is changing, checks run at a quarter of the interval", ["delay_before_retry *"]),
            ("a server's first checks decide its state", ["alpha …"]),
            ("every node checks the servers, and the majority decides", ["ha_suspend"]),
            ("checks use HTTP/1.1", ["http_protocol *"]),
            ("checks send the server's host name as SNI, if it has one", ["enable_sni"]),
            ("the check asks for the name's addresses, and passes if the name exists", ["type *"]),
            (
                "clients are hashed by their address alone, among the servers that are up",
                ["sh-port", "sh-fallback", "mh-port", "mh-fallback", "flag-1", "flag-2"]
            ),
        ],
        notConverted: [
            ("clients are hashed by their whole address", ["persistence_granularity *", "persistence_engine *"]),
            ("all datagrams of a flow go to one server", ["ops"]),
            ("a backend serves while one server is up, and backups only while none is", ["quorum *", "hysteresis *"]),
            (
                "the kernel doesn't limit connections; use maxConnections without forward",
                ["uthreshold *", "lthreshold *"]
            ),
            (
                "use notify to run a command on server-up and server-down",
                ["quorum_up …", "quorum_down …", "notify_up …", "notify_down …"]
            ),
            ("the kernel chooses the source of checks", ["bindto *", "bind_if *", "bind_port *", "fwmark *"]),
            ("the body isn't compared with a digest; see check.expectBody and check.sameContent", ["digest *"]),
            ("a check can only look for a fixed string in the body (expectBody)", ["regex *", "regex_no_match"]),
        ])

    private static let globals = ImportTable(
        notNeeded: [
            ("nodes are identified by nodes[].id", ["router_id *", "lvs_id *"]),
            (
                "scripts run as the service's user; see the notes for the scripts",
                [
                    "script_user …", "enable_script_security", "script_security …", "use_symlink_paths …",
                    "process_names", "umask *",
                ]
            ),
            ("Triad doesn't use LVS", ["lvs_flush", "lvs_flush_onstop …", "lvs_flush_on_stop …"]),
            (
                announced,
                [
                    "vrrp_garp_master_delay *", "vrrp_garp_master_repeat *", "vrrp_garp_lower_prio_delay *",
                    "vrrp_garp_lower_prio_repeat *", "vrrp_garp_master_refresh *", "vrrp_garp_master_refresh_repeat *",
                    "vrrp_garp_interval *", "vrrp_gna_interval *", "vrrp_min_garp …",
                ]
            ),
            (
                "the nodes use their own UDP protocol instead of VRRP",
                [
                    "vrrp_mcast_group4 *", "vrrp_mcast_group6 *", "vrrp_version *", "vrrp_strict",
                    "vrrp_skip_check_adv_addr", "vrrp_check_unicast_src", "vrrp_higher_prio_send_advert …",
                    "vrrp_lower_prio_no_advert …", "vrrp_rx_bufs_policy *", "vrrp_rx_bufs_multiplier *",
                ]
            ),
            (
                "Triad leaves thread scheduling to the kernel",
                [
                    "vrrp_priority *", "checker_priority *", "vrrp_no_swap", "checker_no_swap", "vrrp_rt_priority *",
                    "checker_rt_priority *", "vrrp_rlimit_rttime *", "checker_rlimit_rttime *", "max_auto_priority …",
                    "min_auto_priority_delay *", "vrrp_cpu_affinity …", "checker_cpu_affinity …",
                ]
            ),
            (
                "Triad manages its own nftables rules",
                ["vrrp_iptables …", "vrrp_ipsets …", "vrrp_nftables …", "nftables …", "nftables_counters"]
            ),
            ("Triad tolerates interfaces that appear and disappear", ["dynamic_interfaces …"]),
        ],
        differs: [
            (replicated, ["lvs_sync_daemon …"]),
            (
                "idle connections end after the timeouts of Triad and of the kernel's connection tracking",
                ["lvs_timeouts …"]
            ),
        ],
        notConverted: [
            (
                "Triad has no SNMP or D-Bus interface; use /metrics on the status port",
                [
                    "enable_snmp_vrrp", "enable_snmp_checker", "enable_snmp_rfc", "enable_snmp_rfcv2",
                    "enable_snmp_rfcv3", "enable_traps", "snmp_socket *", "enable_dbus",
                ]
            ),
            (
                "a node runs in the network namespace that it is started in",
                ["net_namespace *", "namespace_with_ipsets", "instance *"]
            ),
            (
                "use notify to run a command on events",
                ["notify_fifo *", "notify_fifo_script …", "vrrp_notify_fifo *", "vrrp_notify_fifo_script …"]
            ),
            ("use the service manager to run other programs", ["startup_script …", "shutdown_script …"]),
        ])
}
