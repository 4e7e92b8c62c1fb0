"""The sequences that CI runs. Together they use every operation, and no step of them may be skipped."""

SEQUENCES = {
    "changes": """
        apply header, reload keep-source, blocklist far, handover standby, canary timeout, mistake login-path, rollback,
        damage-list, heal, ban near tool, reload new-port, stall owner, circle
    """,
    "servers": """
        name b, container b, crash-agent, drain b, drain b, evacuate-server b, fail-server a reject, deploy handover, heal,
        block-udp, fail-check owner, downgrade-and-upgrade one
    """,
    "sickness": "sicken a fails apply, sicken b hangs handover, apply adaptive, break-shop hangs",
    "nodes": """
        ban far operator, kill owner all, flush-firewall dead, apply backend-rules, freeze standby, partition owner, heal,
        settle, restart owner signal, evacuate-node standby, kill-all
    """,
    "returns": """
        apply guard, back-up standby, ban near tool, ban far operator, apply header, apply timeout, ban far operator,
        reload guard, lose-disk standby data, restore-backup, lengthen-log, lose-disk owner machine
    """,
}
