# Alert rules for Prometheus; validate them with `promtool check rules cluster/alerts.yml`. They expect the scrape job of
# cluster/prometheus.yml. cluster/docs/runbook.md explains each alert.
groups:
  - name: triad
    rules:
      - alert: TriadNodeDown
        # An evacuated node may be down. Its name is known for an hour after its last scrape.
        expr: >-
          up{job="triad"} == 0 unless on (job, instance)
          (label_replace(last_over_time(triad_info[1h]), "peer", "$1", "node", "(.*)") and on (job, peer) triad_node_evacuated == 1)
        for: 30s
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.instance }} doesn't respond: the node is down or unreachable" }
      - alert: TriadEvacuatedTooLong
        expr: max by (job, machine) (triad_evacuation_seconds) > 3600
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.machine }} has been evacuated for more than an hour" }
      - alert: TriadNoQuorum
        # The survivor of a pair is meant to serve alone, and TriadNodeDown reports its partner.
        expr: >-
          triad_quorum == 0 unless on (job, instance)
          (triad_problem_info{kind="serves-alone"} and on (job, instance) count by (job, instance) (triad_node_alive) == 2)
        for: 5s
        labels: { severity: critical }
        annotations: { summary: "{{ $labels.instance }} has no quorum" }
      - alert: TriadNobodyOwnsTheVIP
        expr: sum by (job, address) (triad_vip_held) == 0
        for: 10s
        labels: { severity: critical }
        annotations: { summary: "clients aren't served: no node has {{ $labels.address }}" }
      - alert: TriadVIPContested
        expr: sum by (job, instance) (increase(triad_events_total{kind="vip-contested"}[10m])) > 0
        labels: { severity: critical }
        annotations: { summary: "{{ $labels.instance }} sees another machine answer for the VIP" }
      - alert: TriadAddressElsewhere
        expr: max by (job, address, to) (triad_vip_leads_seconds{to!="here"}) > 30
        labels: { severity: critical }
        annotations: { summary: "clients don't reach {{ $labels.address }}: the cloud doesn't route it to its owner" }
      - alert: TriadOwnerForced
        # In a pair, only two such owners are a reason to act.
        expr: >-
          triad_leader_forced == 1 unless on (job, instance)
          (count by (job, instance) (triad_node_alive) == 2 and on (job) sum by (job) (triad_leader_forced) == 1)
        labels: { severity: critical }
        annotations: { summary: "{{ $labels.instance }} serves alone: it owns the VIP without a quorum" }
      - alert: TriadBackendDown
        # `triad import` creates the backend "nobody", which is empty on purpose.
        expr: max by (job, backend) (triad_backend_servers_up{backend!="nobody"}) == 0
        for: 5s
        labels: { severity: critical }
        annotations: { summary: "clients of {{ $labels.backend }} get errors: none of its servers can serve" }
      - alert: TriadServerDown
        # Standby replicas and spare servers are down by design.
        expr: max by (job, backend, server) (triad_server_up) == 0 unless max by (job, backend, server) (triad_server_idle) == 1
        for: 1m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.backend }}/{{ $labels.server }} is down" }
      - alert: TriadServerSeenDifferently
        expr: max by (job, backend, server) (triad_server_view_up) != min by (job, backend, server) (triad_server_view_up)
        for: 2m
        labels: { severity: warning }
        annotations: { summary: "some nodes reach {{ $labels.backend }}/{{ $labels.server }} and others don't" }
      - alert: TriadOutage
        # Covers every outage, including those without an alert of their own, such as clients that give up or an expired certificate.
        expr: max by (job, what) (triad_problem_info{level="outage"}) == 1
        for: 15s
        labels: { severity: critical }
        annotations: { summary: "{{ $labels.what }}: the first line of `triad status` has the cause and the remedy" }
      - alert: TriadErrors
        # The second part covers connections that the kernel forwards, and nodes that don't count outcomes.
        expr: >-
          sum by (job) (rate(triad_backend_requests_total{outcome="failed"}[5m])) - sum by (job) (rate(triad_backend_server_errors_total[5m]))
          > 0.01 * sum by (job) (rate(triad_backend_requests_total{outcome!="refused"}[5m]))
          or sum by (job) (rate(triad_errors_total[5m]) unless on (job, instance) (triad_backend_requests_total unless on (job, instance) triad_conntrack_entries))
          > 0.01 * sum by (job) (rate(triad_requests_total[5m]))
        for: 2m
        labels: { severity: critical }
        annotations: { summary: "more than 1% of the requests got no response from any server" }
      - alert: TriadApplicationErrors
        # A response that a retry replaced doesn't count. Neither do the errors of one client while others are served.
        expr: >-
          sum by (job, backend) (rate(triad_backend_server_errors_total[1m])) >= 0.4 * sum by (job, backend) (rate(triad_backend_requests_total{outcome=~"served|failed"}[1m]))
          and sum by (job, backend) (increase(triad_backend_requests_total{outcome=~"served|failed"}[1m])) >= 20
          unless on (job, backend) label_replace(triad_problem_info{kind="one-client-fails"}, "backend", "$1", "subject", "(.*)")
        for: 15s
        labels: { severity: critical }
        annotations: { summary: "clients of {{ $labels.backend }} get errors: at least 40% of its responses are 5xx" }
      - alert: TriadHandshakesFail
        # Peers that disconnect during the handshake or don't speak TLS aren't counted. Neither is one client while others are served.
        expr: >-
          sum by (job, frontend) (rate(triad_tls_handshake_failure_reasons_total{reason!~"left|foreign"}[1m])) >= sum by (job, frontend) (rate(triad_tls_handshakes_total[1m]))
          and sum by (job, frontend) (increase(triad_tls_handshake_failure_reasons_total{reason!~"left|foreign"}[1m])) >= 10
          unless on (job, frontend) label_replace(triad_problem_info{kind="one-client-cannot-connect"}, "frontend", "$1", "subject", "(.*)")
        for: 15s
        labels: { severity: critical }
        annotations: { summary: "clients of {{ $labels.frontend }} can't connect: at least half of the TLS handshakes fail" }
      - alert: TriadSlowServer
        expr: max by (job, backend, server) (triad_server_slow) == 1
        for: 2m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.backend }}/{{ $labels.server }} is much slower than the other servers of its backend" }
      - alert: TriadPanic
        expr: max by (job, backend) (triad_backend_panic) == 1
        labels: { severity: critical }
        annotations: { summary: "so few servers of {{ $labels.backend }} are up that health checks are ignored" }
      - alert: TriadServerSetAside
        expr: max by (job, backend, server) (avg_over_time(triad_server_set_aside[2m])) > 0.5
        for: 1m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.backend }}/{{ $labels.server }} passes its health check but fails requests" }
      - alert: TriadServerAvoided
        expr: max by (job, backend, server) (triad_server_avoided) == 1
        for: 2m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.backend }}/{{ $labels.server }} is avoided because it fails, hangs or lags" }
      - alert: TriadQueueing
        expr: sum by (job, backend) (rate(triad_backend_queue_refused_total[5m])) > 0
        for: 2m
        labels: { severity: critical }
        annotations: { summary: "requests to {{ $labels.backend }} are rejected because all servers are full" }
      - alert: TriadRetriesDenied
        expr: sum by (job) (rate(triad_retries_denied_total[5m])) > 0
        for: 2m
        labels: { severity: warning }
        annotations: { summary: "more requests fail at servers than the retry budget covers" }
      - alert: TriadScalingUndecided
        expr: max by (job, backend) (triad_backend_scaling_decided) == 0
        for: 5m
        labels: { severity: warning }
        annotations: { summary: "autoscaling can't decide on a server count for {{ $labels.backend }}" }
      - alert: TriadScalingNotDone
        expr: max by (job, backend) (triad_backend_desired_servers) != max by (job, backend) (triad_backend_serving_servers)
        for: 10m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.backend }} has had more or fewer servers than the cluster wants for ten minutes" }
      - alert: TriadScalingAtMax
        expr: max by (job, backend) (triad_backend_desired_servers) >= max by (job, backend) (triad_backend_scaling_servers_max)
        for: 30m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.backend }} has needed autoscale.max servers for half an hour" }
      - alert: TriadStatesDiffer
        expr: triad_node_state_disagrees == 1
        labels: { severity: critical }
        annotations: { summary: "{{ $labels.instance }} and {{ $labels.peer }} have different states at the same index" }
      - alert: TriadConfigurationsDiffer
        expr: triad_node_config_agrees == 0 and triad_node_alive == 1
        for: 10m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.instance }} and {{ $labels.peer }} run different configurations" }
      - alert: TriadLeaseClose
        expr: min_over_time(triad_lease_low_seconds[5m]) < 0.25 * triad_lease_seconds and triad_leader == 1
        for: 1m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.instance }} renewed its lease with less than a quarter left" }
      - alert: TriadHeartbeatsHeldUp
        # The maximum covers the last one to two minutes, so this alert resolves by itself.
        expr: triad_control_turn_seconds_max > 0.5 * triad_lease_seconds
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.instance }} delayed its heartbeats by more than half a lease" }
      - alert: TriadProcessorLimit
        # Uses what any node reports about the peer, because a throttled node may miss scrapes.
        expr: max by (job, peer) (triad_node_cpu_limit) and max by (job, peer) (triad_node_cpu_short) == 1
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: >-
            {{ $labels.peer }} may use {{ $value }} CPUs, and its requests need more: it was throttled
            {{ with printf "max(triad_node_cpu_standstills_total{job=%q,peer=%q})" $labels.job $labels.peer | query }}{{ . | first | value }}{{ end }} times
      - alert: TriadProcessorStolen
        expr: max by (job, peer) (triad_node_cpu_stolen_ratio) > 0.1
        for: 5m
        labels: { severity: warning }
        annotations: { summary: "the host of {{ $labels.peer }} takes {{ $value | humanizePercentage }} of its CPU time" }
      - alert: TriadLeadershipUnsteady
        expr: increase(triad_leader_changes_total[15m]) > 4
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.instance }} saw frequent leader changes: check for CPU starvation and packet loss" }
      - alert: TriadGossipLost
        expr: triad_node_gossip_loss_ratio > 0.05
        for: 2m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.instance }} loses {{ $value | humanizePercentage }} of the gossip from {{ $labels.peer }}" }
      - alert: TriadGossipRefused
        expr: rate(triad_gossip_dropped_datagrams_total{reason=~"badMAC|otherCluster|notForMe"}[5m]) > 0.1
        for: 2m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.instance }} drops gossip ({{ $labels.reason }}): wrong key, cluster name or recipient" }
      - alert: TriadNoGate
        expr: triad_node_gate == 0
        for: 10m
        labels: { severity: info }
        annotations: { summary: "{{ $labels.peer }} has no nftables gate: failover after its crash takes about 1.3s longer" }
      - alert: TriadDiskFails
        expr: increase(triad_storage_failures_total[10m]) > 0
        labels: { severity: critical }
        annotations: { summary: "{{ $labels.instance }} can't write its state: it doesn't vote" }
      - alert: TriadNodeUnfit
        expr: max by (job, peer, what) (triad_node_unfit) == 1
        for: 1m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.peer }} isn't fit to lead: {{ $labels.what }}" }
      - alert: TriadNotAccepting
        expr: rate(triad_accept_pauses_total[1m]) > 0 or triad_accept_paused_workers > 0
        for: 1m
        labels: { severity: critical }
        annotations: { summary: "{{ $labels.instance }} pauses accepting connections: it is out of descriptors or at its connection limit" }
      - alert: TriadFrontendFull
        expr: triad_frontend_paused_workers > 0
        for: 1m
        labels: { severity: critical }
        annotations: { summary: "{{ $labels.frontend }} on {{ $labels.instance }} is at maxConnections, and new clients wait" }
      - alert: TriadSlowClients
        expr: sum by (job, instance, at) (rate(triad_slow_clients_total[5m])) > 10
        for: 5m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.instance }} cuts off more than ten slow clients a second (at {{ $labels.at }})" }
      - alert: TriadLeftOut
        expr: triad_left_out > 0
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.instance }} has quarantined health checks, DNS lookups or certificate orders after crashes: {{ $value }}" }
      - alert: TriadCertificateExpires
        expr: max by (job, name) (triad_certificate_due) == 1
        for: 10m
        labels: { severity: warning }
        annotations: { summary: "the certificate for {{ $labels.name }} has expired or soon will: renew it" }
      - alert: TriadCertificateOrderFails
        expr: max by (job, name) (triad_certificate_order_failures) > 2
        for: 5m
        labels: { severity: warning }
        annotations: { summary: "no new certificate for {{ $labels.name }}: {{ $value }} attempts failed" }
      - alert: TriadAccessLogLost
        expr: rate(triad_access_log_dropped_total[5m]) > 0
        for: 5m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.instance }} loses lines of its access log" }
      - alert: TriadNotifyFails
        expr: increase(triad_notify_commands_total{result!="done"}[15m]) > 0 or increase(triad_notify_dropped_events_total[15m]) > 0
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.instance }}: the notify command failed, was killed or missed events" }
      - alert: TriadConntrackFull
        expr: triad_conntrack_entries > 0.8 * triad_conntrack_entries_limit
        for: 30s
        labels: { severity: critical }
        annotations: { summary: "{{ $labels.instance }} will soon drop new connections: raise net.netfilter.nf_conntrack_max" }
      - alert: TriadCannotRestart
        expr: max by (job, instance) (triad_problem_info{kind="cannot-restart", subject="this node"}) == 1
        for: 5m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.instance }} wouldn't start again after a restart: `triad status` names the file" }
      - alert: TriadProblems
        expr: triad_problems > 0
        for: 15m
        labels: { severity: info }
        annotations: { summary: "{{ $labels.instance }} reports problems ({{ $value }}): see `triad status`" }
