# When alerts fire and when they don't: promtool test rules Tests/System/alerts.test.yml
rule_files: [../../cluster/alerts.yml]
evaluation_interval: 15s
tests:
  - name: an evacuated node may be down for an hour, and another node may not
    interval: 1m
    input_series:
      - { series: 'up{job="triad", instance="b"}', values: 1 0x70 }
      - { series: 'up{job="triad", instance="c"}', values: 1 0x70 }
      - { series: 'triad_info{job="triad", instance="b", node="n2"}', values: 1 stale }
      - { series: 'triad_info{job="triad", instance="c", node="n3"}', values: 1 stale }
      - { series: 'triad_node_evacuated{job="triad", instance="a", peer="n2"}', values: 1x70 }
      - { series: 'triad_node_evacuated{job="triad", instance="a", peer="n3"}', values: 0x70 }
      - { series: 'triad_evacuation_seconds{job="triad", instance="a", machine="n2"}', values: 0+60x70 }
    alert_rule_test:
      - eval_time: 59m
        alertname: TriadNodeDown
        exp_alerts:
          - exp_labels: { job: triad, instance: c, severity: warning }
            exp_annotations: { summary: "c doesn't respond: the node is down or unreachable" }
      - { eval_time: 59m, alertname: TriadEvacuatedTooLong, exp_alerts: [] }
      - eval_time: 62m
        alertname: TriadEvacuatedTooLong
        exp_alerts:
          - exp_labels: { job: triad, machine: n2, severity: warning }
            exp_annotations: { summary: n2 has been evacuated for more than an hour }
  - name: more servers are wanted than serve, from the fifth minute on; all that there may be are wanted
    interval: 15s
    input_series:
      - series: triad_backend_desired_servers{job="triad", instance="n1", backend="api"}
        values: 3x20 5x200
      - series: triad_backend_serving_servers{job="triad", instance="n1", backend="api"}
        values: 3x220
      - series: triad_backend_scaling_servers_max{job="triad", instance="n1", backend="api"}
        values: 5x220
      - series: triad_backend_scaling_decided{job="triad", instance="n1", backend="api"}
        values: 1x220
    alert_rule_test:
      - { eval_time: 14m, alertname: TriadScalingNotDone, exp_alerts: [] }
      - eval_time: 16m
        alertname: TriadScalingNotDone
        exp_alerts:
          - exp_labels: { job: triad, backend: api, severity: warning }
            exp_annotations: { summary: api has had more or fewer servers than the cluster wants for ten minutes }
      - { eval_time: 34m, alertname: TriadScalingAtMax, exp_alerts: [] }
      - eval_time: 36m
        alertname: TriadScalingAtMax
        exp_alerts:
          - exp_labels: { job: triad, backend: api, severity: warning }
            exp_annotations: { summary: api has needed autoscale.max servers for half an hour }
      - { eval_time: 50m, alertname: TriadScalingUndecided, exp_alerts: [] }
  - name: a node that lost its figures decides nothing
    interval: 15s
    input_series:
      - series: triad_backend_scaling_decided{job="triad", instance="n1", backend="api"}
        values: 0x40
      - series: triad_backend_scaling_decided{job="triad", instance="n2", backend="api"}
        values: 0x40
    alert_rule_test:
      - eval_time: 6m
        alertname: TriadScalingUndecided
        exp_alerts:
          - exp_labels: { job: triad, backend: api, severity: warning }
            exp_annotations: { summary: autoscaling can't decide on a server count for api }
  - name: one server is avoided for minutes, another only briefly
    interval: 15s
    input_series:
      - series: triad_server_avoided{job="triad", instance="n1", backend="api", server="a", reason="silent"}
        values: 1x40
      - series: triad_server_avoided{job="triad", instance="n1", backend="api", server="b", reason="slow"}
        values: 1x2 stale
    alert_rule_test:
      - eval_time: 5m
        alertname: TriadServerAvoided
        exp_alerts:
          - exp_labels: { job: triad, backend: api, server: a, severity: warning }
            exp_annotations: { summary: "api/a is avoided because it fails, hangs or lags" }
  - name: one server fails clients for minutes, another did once
    interval: 15s
    input_series:
      - series: triad_server_set_aside{job="triad", instance="n1", backend="api", server="a"}
        values: 1x40
      - series: triad_server_set_aside{job="triad", instance="n1", backend="api", server="b"}
        values: 1x2 0x38
      - series: triad_server_set_aside{job="triad", instance="n2", backend="api", server="a"}
        values: 0x40
    alert_rule_test:
      - eval_time: 5m
        alertname: TriadServerSetAside
        exp_alerts:
          - exp_labels: { job: triad, backend: api, server: a, severity: warning }
            exp_annotations: { summary: api/a passes its health check but fails requests }
  - name: an application answers with errors, another one seldom, and a third one has hardly a request; one server is slow
    interval: 15s
    input_series:
      - series: triad_backend_server_errors_total{job="triad", instance="n1", backend="shop"}
        values: 0+30x40
      - series: triad_backend_requests_total{job="triad", instance="n1", backend="shop", outcome="failed"}
        values: 0+30x40
      - series: triad_backend_requests_total{job="triad", instance="n1", backend="shop", outcome="served"}
        values: 0+10x40
      - series: triad_backend_requests_total{job="triad", instance="n1", backend="shop", outcome="refused"}
        values: 0+500x40
      - series: triad_backend_server_errors_total{job="triad", instance="n1", backend="blog"}
        values: 0+10x40
      - series: triad_backend_requests_total{job="triad", instance="n1", backend="blog", outcome="failed"}
        values: 0+10x40
      - series: triad_backend_requests_total{job="triad", instance="n1", backend="blog", outcome="served"}
        values: 0+30x40
      - series: triad_backend_server_errors_total{job="triad", instance="n1", backend="idle"}
        values: 0+1x40
      - series: triad_backend_requests_total{job="triad", instance="n1", backend="idle", outcome="failed"}
        values: 0+1x40
      - series: triad_server_slow{job="triad", instance="n1", backend="blog", server="a"}
        values: 1x40
      - series: triad_server_slow{job="triad", instance="n1", backend="shop", server="a"}
        values: 1x2 0x38
    alert_rule_test:
      - eval_time: 3m
        alertname: TriadApplicationErrors
        exp_alerts:
          - exp_labels: { job: triad, backend: shop, severity: critical }
            exp_annotations: { summary: "clients of shop get errors: at least 40% of its responses are 5xx" }
      - eval_time: 4m
        alertname: TriadSlowServer
        exp_alerts:
          - exp_labels: { job: triad, backend: blog, server: a, severity: warning }
            exp_annotations: { summary: blog/a is much slower than the other servers of its backend }
  - name: requests find no server
    interval: 15s
    input_series:
      - series: triad_backend_server_errors_total{job="triad", instance="n1", backend="shop"}
        values: 0+0x40
      - series: triad_backend_requests_total{job="triad", instance="n1", backend="shop", outcome="failed"}
        values: 0+5x40
      - series: triad_backend_requests_total{job="triad", instance="n1", backend="shop", outcome="served"}
        values: 0+95x40
    alert_rule_test:
      - eval_time: 5m
        alertname: TriadErrors
        exp_alerts:
          - exp_labels: { job: triad, severity: critical }
            exp_annotations: { summary: more than 1% of the requests got no response from any server }
  - name: a maintenance page and an application's own errors are responses
    interval: 15s
    input_series:
      - series: triad_backend_server_errors_total{job="triad", instance="n1", backend="shop"}
        values: 0+5x40
      - series: triad_backend_requests_total{job="triad", instance="n1", backend="shop", outcome="failed"}
        values: 0+5x40
      - series: triad_backend_requests_total{job="triad", instance="n1", backend="shop", outcome="served"}
        values: 0+45x40
      - series: triad_backend_requests_total{job="triad", instance="n1", backend="shop", outcome="refused"}
        values: 0+50x40
      - series: triad_errors_total{job="triad", instance="n1"}
        values: 0+50x40
      - series: triad_requests_total{job="triad", instance="n1"}
        values: 0+100x40
    alert_rule_test:
      - eval_time: 5m
        alertname: TriadErrors
        exp_alerts: []
  - name: a node without outcomes has errors
    interval: 15s
    input_series:
      - series: triad_errors_total{job="triad", instance="n1"}
        values: 0+50x40
      - series: triad_requests_total{job="triad", instance="n1"}
        values: 0+100x40
    alert_rule_test:
      - eval_time: 5m
        alertname: TriadErrors
        exp_alerts:
          - exp_labels: { job: triad, severity: critical }
            exp_annotations: { summary: more than 1% of the requests got no response from any server }
  - name: clients refuse a frontend's certificate, and scanners visit another one
    interval: 15s
    input_series:
      - series: triad_tls_handshake_failure_reasons_total{job="triad", instance="n1", frontend="shop", reason="refused"}
        values: 0+30x40
      - series: triad_tls_handshakes_total{job="triad", instance="n1", frontend="shop", version="1.3", resumed="false"}
        values: 0+10x40
      - series: triad_tls_handshake_failure_reasons_total{job="triad", instance="n1", frontend="blog", reason="left"}
        values: 0+30x40
      - series: triad_tls_handshakes_total{job="triad", instance="n1", frontend="blog", version="1.3", resumed="false"}
        values: 0+10x40
    alert_rule_test:
      - eval_time: 3m
        alertname: TriadHandshakesFail
        exp_alerts:
          - exp_labels: { job: triad, frontend: shop, severity: critical }
            exp_annotations: { summary: "clients of shop can't connect: at least half of the TLS handshakes fail" }
  - name: one client fails while others are served
    interval: 15s
    input_series:
      - series: triad_tls_handshake_failure_reasons_total{job="triad", instance="n1", frontend="shop", reason="refused"}
        values: 0+30x40
      - series: triad_tls_handshakes_total{job="triad", instance="n1", frontend="shop", version="1.3", resumed="false"}
        values: 0+10x40
      - series: triad_backend_server_errors_total{job="triad", instance="n1", backend="shop"}
        values: 0+30x40
      - series: triad_backend_requests_total{job="triad", instance="n1", backend="shop", outcome="failed"}
        values: 0+30x40
      - series: triad_problem_info{job="triad", instance="n1", level="warning", kind="one-client-cannot-connect", subject="shop"}
        values: 1x40
      - series: triad_problem_info{job="triad", instance="n1", level="warning", kind="one-client-fails", subject="shop"}
        values: 1x40
    alert_rule_test:
      - { eval_time: 3m, alertname: TriadHandshakesFail, exp_alerts: [] }
      - { eval_time: 3m, alertname: TriadApplicationErrors, exp_alerts: [] }
  - name: a follower has no lease, and leads from the tenth minute on; another renews its own late
    interval: 15s
    input_series:
      - series: triad_lease_seconds{job="triad", instance="n1"}
        values: 0.15x80
      - series: triad_lease_low_seconds{job="triad", instance="n1"}
        values: _x40 0.11x40
      - series: triad_leader{job="triad", instance="n1"}
        values: 0x40 1x40
      - series: triad_lease_seconds{job="triad", instance="n2"}
        values: 0.15x80
      - series: triad_lease_low_seconds{job="triad", instance="n2"}
        values: 0.02x80
      - series: triad_leader{job="triad", instance="n2"}
        values: 1x80
    alert_rule_test:
      - eval_time: 12m
        alertname: TriadLeaseClose
        exp_alerts:
          - exp_labels: { job: triad, instance: n2, severity: warning }
            exp_annotations: { summary: n2 renewed its lease with less than a quarter left }
  - name: heartbeats waited for long once, and on another node never
    interval: 15s
    input_series:
      - series: triad_lease_seconds{job="triad", instance="n1"}
        values: 0.15x40
      - series: triad_control_turn_seconds_max{job="triad", instance="n1"}
        values: 0.002x8 0.09x8 0.002x24
      - series: triad_lease_seconds{job="triad", instance="n2"}
        values: 0.15x40
      - series: triad_control_turn_seconds_max{job="triad", instance="n2"}
        values: 0.04x40
    alert_rule_test:
      - { eval_time: 1m, alertname: TriadHeartbeatsHeldUp, exp_alerts: [] }
      - eval_time: 3m
        alertname: TriadHeartbeatsHeldUp
        exp_alerts:
          - exp_labels: { job: triad, instance: n1, severity: warning }
            exp_annotations: { summary: n1 delayed its heartbeats by more than half a lease }
      - { eval_time: 6m, alertname: TriadHeartbeatsHeldUp, exp_alerts: [] }
  - name: a node reaches its processor limit all the time, and another did for a moment; a host takes time from one, and took some once
    interval: 15s
    input_series:
      - series: triad_node_cpu_limit{job="triad", instance="n2", peer="n1"}
        values: 0.2x40
      - series: triad_node_cpu_short{job="triad", instance="n2", peer="n1"}
        values: 1x40
      - series: triad_node_cpu_standstills_total{job="triad", instance="n2", peer="n1"}
        values: 20x40
      - series: triad_node_cpu_limit{job="triad", instance="n2", peer="n2"}
        values: 0.2x40
      - series: triad_node_cpu_short{job="triad", instance="n2", peer="n2"}
        values: 1x3 0x37
      - series: triad_node_cpu_stolen_ratio{job="triad", instance="n2", peer="n1"}
        values: 0.25x40
      - series: triad_node_cpu_stolen_ratio{job="triad", instance="n2", peer="n2"}
        values: 0.25x8 0.02x32
    alert_rule_test:
      - eval_time: 6m
        alertname: TriadProcessorLimit
        exp_alerts:
          - exp_labels: { job: triad, peer: n1, severity: warning }
            exp_annotations:
              summary: "n1 may use 0.2 CPUs, and its requests need more: it was throttled 20 times"
      - eval_time: 6m
        alertname: TriadProcessorStolen
        exp_alerts:
          - exp_labels: { job: triad, peer: n1, severity: warning }
            exp_annotations: { summary: the host of n1 takes 25% of its CPU time }
  - name: another machine has the VIP's address
    interval: 15s
    input_series:
      - series: triad_events_total{job="triad", instance="n1", kind="vip-contested"}
        values: 0x8 1x80
      - series: triad_events_total{job="triad", instance="n1", kind="vip-failed"}
        values: 0+1x80
    alert_rule_test:
      - { eval_time: 1m, alertname: TriadVIPContested, exp_alerts: [] }
      - eval_time: 5m
        alertname: TriadVIPContested
        exp_alerts:
          - exp_labels: { job: triad, instance: n1, severity: critical }
            exp_annotations: { summary: n1 sees another machine answer for the VIP }
      - { eval_time: 15m, alertname: TriadVIPContested, exp_alerts: [] }
  - name: panic, a full queue, denied retries, a full frontend, an unfit node, and a list of problems
    interval: 15s
    input_series:
      - series: triad_backend_panic{job="triad", instance="n1", backend="api"}
        values: 1x80
      - series: triad_backend_queue_refused_total{job="triad", instance="n1", backend="api", reason="full"}
        values: 0+5x80
      - series: triad_retries_denied_total{job="triad", instance="n1"}
        values: 0+5x80
      - series: triad_frontend_paused_workers{job="triad", instance="n1", frontend="http"}
        values: 1x80
      - series: triad_node_unfit{job="triad", instance="n1", peer="n2", what="servers"}
        values: 1x80
      - series: triad_node_unfit{job="triad", instance="n1", peer="n2", what="clients"}
        values: 0x80
      - series: triad_problems{job="triad", instance="n1"}
        values: 2x80
      - series: triad_left_out{job="triad", instance="n1"}
        values: 1x80
    alert_rule_test:
      - eval_time: 10m
        alertname: TriadPanic
        exp_alerts:
          - exp_labels: { job: triad, backend: api, severity: critical }
            exp_annotations: { summary: so few servers of api are up that health checks are ignored }
      - eval_time: 10m
        alertname: TriadQueueing
        exp_alerts:
          - exp_labels: { job: triad, backend: api, severity: critical }
            exp_annotations: { summary: requests to api are rejected because all servers are full }
      - eval_time: 10m
        alertname: TriadRetriesDenied
        exp_alerts:
          - exp_labels: { job: triad, severity: warning }
            exp_annotations: { summary: more requests fail at servers than the retry budget covers }
      - eval_time: 10m
        alertname: TriadFrontendFull
        exp_alerts:
          - exp_labels: { job: triad, instance: n1, frontend: http, severity: critical }
            exp_annotations: { summary: "http on n1 is at maxConnections, and new clients wait" }
      - eval_time: 10m
        alertname: TriadNodeUnfit
        exp_alerts:
          - exp_labels: { job: triad, peer: n2, what: servers, severity: warning }
            exp_annotations: { summary: "n2 isn't fit to lead: servers" }
      - eval_time: 10m
        alertname: TriadLeftOut
        exp_alerts:
          - exp_labels: { job: triad, instance: n1, severity: warning }
            exp_annotations: { summary: "n1 has quarantined health checks, DNS lookups or certificate orders after crashes: 1" }
      - { eval_time: 14m, alertname: TriadProblems, exp_alerts: [] }
      - eval_time: 16m
        alertname: TriadProblems
        exp_alerts:
          - exp_labels: { job: triad, instance: n1, severity: info }
            exp_annotations: { summary: "n1 reports problems (2): see `triad status`" }
  - name: a platform moves a VIP in time, then leads it elsewhere
    interval: 15s
    input_series:
      - series: triad_vip_leads_seconds{job="triad", instance="n1", address="10.0.0.100/32", to="here"}
        values: 0+15x8 _x12
      - series: triad_vip_leads_seconds{job="triad", instance="n2", address="10.0.0.100/32", to="elsewhere"}
        values: _x8 0+15x12
    alert_rule_test:
      - { eval_time: 2m, alertname: TriadAddressElsewhere, exp_alerts: [] }
      - eval_time: 4m
        alertname: TriadAddressElsewhere
        exp_alerts:
          - exp_labels: { job: triad, address: 10.0.0.100/32, to: elsewhere, severity: critical }
            exp_annotations: { summary: "clients don't reach 10.0.0.100/32: the cloud doesn't route it to its owner" }
  - name: a replica stands by, a server is down, and a node's certificate is damaged
    interval: 15s
    input_series:
      - series: triad_server_up{job="triad", instance="n1", backend="db", server="replica"}
        values: 0x40
      - series: triad_server_idle{job="triad", instance="n1", backend="db", server="replica"}
        values: 1x40
      - series: triad_server_up{job="triad", instance="n1", backend="db", server="dead"}
        values: 0x40
      - series: triad_server_idle{job="triad", instance="n1", backend="db", server="dead"}
        values: 0x40
      - series: triad_problem_info{job="triad", instance="n2", level="warning", kind="cannot-restart", subject="this node"}
        values: 1x40
      - series: triad_problem_info{job="triad", instance="n1", level="warning", kind="cannot-restart", subject="n2"}
        values: 1x40
    alert_rule_test:
      - eval_time: 2m
        alertname: TriadServerDown
        exp_alerts:
          - exp_labels: { job: triad, backend: db, server: dead, severity: warning }
            exp_annotations: { summary: db/dead is down }
      - { eval_time: 4m, alertname: TriadCannotRestart, exp_alerts: [] }
      - eval_time: 6m
        alertname: TriadCannotRestart
        exp_alerts:
          - exp_labels: { job: triad, instance: n2, severity: warning }
            exp_annotations: { summary: "n2 wouldn't start again after a restart: `triad status` names the file" }
  - name: a conntrack table fills up
    interval: 15s
    input_series:
      - series: triad_conntrack_entries{job="triad", instance="n1"}
        values: 700x4 900x8
      - series: triad_conntrack_entries_limit{job="triad", instance="n1"}
        values: 1000x13
    alert_rule_test:
      - { eval_time: 1m, alertname: TriadConntrackFull, exp_alerts: [] }
      - eval_time: 3m
        alertname: TriadConntrackFull
        exp_alerts:
          - exp_labels: { job: triad, instance: n1, severity: critical }
            exp_annotations: { summary: "n1 will soon drop new connections: raise net.netfilter.nf_conntrack_max" }
  - name: one machine of a pair is down, which is one alert
    interval: 15s
    input_series:
      - { series: 'up{job="triad", instance="b"}', values: 0x8 }
      - { series: 'triad_quorum{job="triad", instance="a"}', values: 0x8 }
      - { series: 'triad_leader_forced{job="triad", instance="a"}', values: 1x8 }
      - { series: 'triad_node_alive{job="triad", instance="a", peer="n1"}', values: 1x8 }
      - { series: 'triad_node_alive{job="triad", instance="a", peer="n2"}', values: 0x8 }
      - { series: 'triad_problem_info{job="triad", instance="a", kind="serves-alone", level="warning"}', values: 1x8 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS)
        eval_time: 2m
        exp_samples: [{ labels: '{alertname="TriadNodeDown"}', value: 1 }]
  - name: both nodes of a pair serve alone, and so does the last node of three
    interval: 15s
    input_series:
      - { series: 'triad_leader_forced{job="pair", instance="a"}', values: 1x8 }
      - { series: 'triad_leader_forced{job="pair", instance="b"}', values: 1x8 }
      - { series: 'triad_node_alive{job="pair", instance="a", peer="n1"}', values: 1x8 }
      - { series: 'triad_node_alive{job="pair", instance="a", peer="n2"}', values: 0x8 }
      - { series: 'triad_node_alive{job="pair", instance="b", peer="n1"}', values: 0x8 }
      - { series: 'triad_node_alive{job="pair", instance="b", peer="n2"}', values: 1x8 }
      - { series: 'triad_quorum{job="three", instance="c"}', values: 0x8 }
      - { series: 'triad_leader_forced{job="three", instance="c"}', values: 1x8 }
      - { series: 'triad_node_alive{job="three", instance="c", peer="n1"}', values: 1x8 }
      - { series: 'triad_node_alive{job="three", instance="c", peer="n2"}', values: 0x8 }
      - { series: 'triad_node_alive{job="three", instance="c", peer="n3"}', values: 0x8 }
      - { series: 'triad_problem_info{job="three", instance="c", kind="serves-alone", level="warning"}', values: 1x8 }
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS)
        eval_time: 2m
        exp_samples:
          - { labels: '{alertname="TriadOwnerForced", job="pair"}', value: 2 }
          - { labels: '{alertname="TriadOwnerForced", job="three"}', value: 1 }
          - { labels: '{alertname="TriadNoQuorum", job="three"}', value: 1 }
