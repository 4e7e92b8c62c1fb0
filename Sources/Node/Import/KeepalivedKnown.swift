// KeepalivedKnown: keepalived's statements that lead to no key, by the block that they stand in (keepalived.conf(5)). Each node's part in
// an election is decided by the nodes themselves. What no table has is NOT CONVERTED.

enum KeepalivedKnown {
    /// nil for what isn't known in such a block.
    static func outcome(_ words: inout ImportWords, in block: String) -> ImportNote.Outcome? {
        blocks[block]?.outcome(&words)
    }

    /// Whether a block's statements are named also where all of it is lost: they say what to write instead.
    static func explains(_ block: String) -> Bool { ["virtual_server", "real_server"].contains(block) }

    private static let blocks: [String: ImportTable] = [
        "": sections, "vrrp_instance": instances, "vrrp_sync_group": instances, "global_defs": globals, "group": names,
        "track_script": tracked, "track_process": tracked, "track_file": tracked, "authentication": keys,
        "auth_hmac": keys, "vrrp_script": scripts, "vrrp_track_process": scripts, "virtual_server": services,
        "real_server": servers,
    ]

    private static let mail = "no mail is sent: cluster/alerts.yml has alerts for Prometheus"
    private static let announced = "the new owner announces at 0, 50, 200 and 1000 ms and every 10 s"
    private static let gossip = "gossip.heartbeat (30 ms) and gossip.lease (150 ms) have defaults that are faster"
    private static let signed = "every datagram is signed with the gossip key (`triad keygen > gossip.key`)"
    private static let death = "the nodes notice each other's death by heartbeats: gossip.heartbeat and gossip.lease"
    private static let prefers = "a node's priority stays as it is; leadership.gateway watches a router"

    private static let sections = ImportTable(
        notNeeded: [("threads and files are the service manager's", ["use_pid_dir", "child_wait_time *"])],
        notConverted: [
            (
                "addresses and routes of the machine belong into its network configuration",
                ["static_ipaddress", "static_routes", "static_rules", "track_group *"]
            ),
            (
                "other files aren't read: put its content in its place",
                ["include *", "includer *", "includem *", "includew *", "includeb *", "includea *"]
            ),
            (death, ["bfd_instance *", "interface_up_down_delays", "linkbeat_interfaces"]),
            (announced, ["garp_group"]),
            ("a node runs in the network that it is started in", ["net_namespace *", "net_namespace_ipvs *"]),
            (
                "the kernel's balancer (LVS) isn't used: write a frontend of mode \"tcp\" with this address and port, "
                    + "and its real_servers as a backend",
                ["virtual_server …", "virtual_server_group *", "SSL"]
            ),
            (
                "a leader gives up the lead by itself when it doesn't serve clients or reaches fewer servers",
                ["track_file *", "vrrp_track_file *"]
            ),
        ])

    private static let instances = ImportTable(
        notNeeded: [
            (signed, ["authentication", "auth_hmac"]),
            ("clusters differ by name and key", ["virtual_router_id *"]),
            (gossip, ["advert_int *", "down_timer_adverts *", "lower_prio_no_advert …", "higher_prio_send_advert …"]),
            ("nobody takes the lead back without nodes[].priority", ["nopreempt"]),
            ("nodes[].priority says who takes it back", ["preempt"]),
            ("all VIPs move together", ["group", "global_tracking", "sync_group_tracking_weight"]),
            ("see the script itself", ["track_script", "track_process", "track_file"]),
            ("a node that hears no majority loses the VIP", ["track_src_ip", "linkbeat_use_polling"]),
            (
                announced,
                [
                    "garp_master_delay *", "garp_master_repeat *", "garp_lower_prio_delay *",
                    "garp_lower_prio_repeat *", "garp_master_refresh *", "garp_master_refresh_repeat *",
                    "garp_interval *", "gna_interval *",
                ]
            ),
            (
                "the nodes talk to each other by UDP",
                [
                    "version *", "native_ipv6", "checksum_compatibility *", "old_unicast_checksum …", "unicast_ttl *",
                    "unicast_fault_no_peer", "check_unicast_src", "skip_check_adv_addr …", "strict_mode …",
                    "kernel_rx_buf_size *", "mcast_dst_ip *", "v3_checksum_as_v2 …",
                ]
            ),
            ("it changes no address", ["debug …", "accept", "promote_secondaries"]),
        ],
        notConverted: [
            (mail, ["smtp_alert …"]),
            ("a node whose link is down gives the VIP away", ["dont_track_primary"]),
            ("packets to the VIP reach every program that listens", ["no_accept"]),
            (
                "write the routes that packets sent from the VIP need as vip.routes, and make others static",
                ["virtual_routes", "virtual_rules"]
            ),
            (
                "the VIP has the interface's own Ethernet address, and is announced by gratuitous ARP",
                ["use_vmac …", "use_vmac_addr", "vmac_xmit_base", "use_ipvlan …", "garp_extra_if …"]
            ),
            (
                "connections survive a planned move with the gate (nftables), and end in a crash",
                ["lvs_sync_daemon …", "lvs_sync_daemon_interface *"]
            ),
            (death, ["track_bfd"]),
        ])

    /// Lists of names.
    private static let names = ImportTable(notNeeded: [("all VIPs move together", ["*"])], notConverted: [])
    private static let tracked = ImportTable(
        notNeeded: [("see the script itself", ["*"])], notConverted: [(prefers, ["* weight …"])])
    private static let keys = ImportTable(
        notNeeded: [
            (
                signed,
                ["auth_type *", "auth_pass *", "key * *", "active_key *", "anti_replay *", "time_window *", "mode *"]
            )
        ], notConverted: [])
    /// Of a script that only looks for the proxy's process.
    private static let scripts = ImportTable(
        notNeeded: [
            (
                "the proxy is part of the same program",
                [
                    "script …", "process …", "interval *", "timeout *", "weight *", "rise *", "fall *", "user …",
                    "init_fail", "param_match *", "quorum *", "delay *", "fork_delay *", "terminate_delay *",
                    "full_command",
                ]
            )
        ], notConverted: [])

    private static let checks = "say it in the backend's check: type, interval, timeout, rise and fall"
    private static let services = ImportTable(
        notNeeded: [],
        notConverted: [
            ("the backend's balance", ["lb_algo *", "lvs_sched *"]), ("mode \"tcp\"", ["protocol TCP"]),
            ("only TCP is balanced", ["protocol *"]),
            (
                "a node passes on the bytes itself: servers need no route back through it",
                ["lb_kind *", "lvs_method …"]
            ),
            (
                "balance: \"hash\" with hashOn: \"source\" keeps clients with their servers",
                ["persistence_timeout …", "persistence_engine *", "persistence_granularity *"]
            ),
            (checks, ["delay_loop *", "retry *", "delay_before_retry *", "connect_timeout *", "warmup *", "alpha"]),
            ("a server of the backend, with this address", ["real_server …"]),
            ("a server with backup: true", ["sorry_server * *"]),
            ("the host of the backend's check", ["virtualhost *"]),
            ("notify calls a program for events", ["quorum_up …", "quorum_down …"]), (mail, ["smtp_alert …"]),
        ])
    private static let servers = ImportTable(
        notNeeded: [],
        notConverted: [
            ("the server's weight", ["weight *"]), ("the server's maxConnections", ["uthreshold *"]),
            (
                checks,
                [
                    "TCP_CHECK", "HTTP_GET", "SSL_GET", "SMTP_CHECK", "PING_CHECK", "delay_loop *", "retry *",
                    "delay_before_retry *", "connect_timeout *", "warmup *",
                ]
            ),
            ("there is no such check", ["MISC_CHECK", "DNS_CHECK", "UDP_CHECK", "BFD_CHECK", "FILE_CHECK"]),
            ("notify calls a program for events", ["notify_up …", "notify_down …"]), (mail, ["smtp_alert …"]),
        ])

    private static let globals = ImportTable(
        notNeeded: [
            ("nodes have ids", ["router_id *"]),
            (
                "there are no scripts of others to run",
                ["script_user …", "enable_script_security", "use_symlink_paths …", "process_names", "umask *"]
            ),
            (
                "the kernel's balancer isn't used",
                ["lvs_flush", "lvs_flush_onstop …", "lvs_flush_on_stop …", "lvs_timeouts …", "lvs_sync_daemon …"]
            ),
            (
                announced,
                [
                    "vrrp_garp_master_delay *", "vrrp_garp_master_repeat *", "vrrp_garp_lower_prio_delay *",
                    "vrrp_garp_lower_prio_repeat *", "vrrp_garp_master_refresh *", "vrrp_garp_master_refresh_repeat *",
                    "vrrp_garp_interval *", "vrrp_gna_interval *", "vrrp_min_garp …",
                ]
            ),
            (
                "the nodes talk to each other by UDP",
                [
                    "vrrp_mcast_group4 *", "vrrp_mcast_group6 *", "vrrp_version *", "vrrp_strict",
                    "vrrp_skip_check_adv_addr", "vrrp_check_unicast_src", "vrrp_higher_prio_send_advert …",
                    "vrrp_lower_prio_no_advert …", "vrrp_rx_bufs_policy *", "vrrp_rx_bufs_multiplier *",
                ]
            ),
            (
                "threads go where the kernel puts them",
                [
                    "vrrp_priority *", "checker_priority *", "vrrp_no_swap", "checker_no_swap", "vrrp_rt_priority *",
                    "checker_rt_priority *", "vrrp_rlimit_rttime *", "checker_rlimit_rttime *", "max_auto_priority …",
                    "min_auto_priority_delay *", "vrrp_cpu_affinity …", "checker_cpu_affinity …",
                ]
            ),
            (
                "the gate has rules of its own (nftables)",
                ["vrrp_iptables …", "vrrp_ipsets …", "vrrp_nftables …", "nftables …", "nftables_counters"]
            ),
            ("interfaces may come and go", ["dynamic_interfaces …"]),
        ],
        notConverted: [
            (
                mail,
                [
                    "notification_email", "notification_email_from *", "smtp_server …", "smtp_helo_name *",
                    "smtp_connect_timeout *", "smtp_alert …", "smtp_alert_vrrp …", "smtp_alert_checker …",
                    "no_email_faults",
                ]
            ),
            (
                "metrics are those of the status port: /metrics",
                [
                    "enable_snmp_vrrp", "enable_snmp_checker", "enable_snmp_rfc", "enable_snmp_rfcv2",
                    "enable_snmp_rfcv3", "enable_traps", "snmp_socket *", "enable_dbus",
                ]
            ),
            (
                "a node runs in the network that it is started in",
                ["net_namespace *", "namespace_with_ipsets", "instance *"]
            ),
            ("the service manager runs programs", ["startup_script …", "shutdown_script …"]),
        ])
}
