#!/usr/bin/env bash
# Takes the folder of "quorate join" to its unit before the vote, and lets it become a member there. The founder runs by
# hand on another machine. boot.sh runs this script.
. /mnt/container.sh
add_machine corp 2
name_host ca.corp.example 10.1.0.2
name_host ledger.partner.example 10.1.0.1

on corp '. /mnt/guides/init; jq ".node.listen = \":8440\"" corp/quorate.json >edited; mv edited corp/quorate.json'
start corp 'quorate serve --config corp/quorate.json'
await corp
apply_as_partner
as_admin partner "$(sed s/corp/partner/g /mnt/guides/installation)"
eventually curl -fsS http://127.0.0.1:8449/healthz
fails curl -fsS http://127.0.0.1:8449/readyz
{ as_admin partner 'quorate join partner' 2>&1 || true; } | grep 'run: sudo -u quorate quorate join /var/lib/quorate'
as_admin partner 'sudo -u quorate quorate join /var/lib/quorate'

admit_partner
eventually curl -fsS http://127.0.0.1:8449/readyz
eventually as_admin partner 'quorate gov member list | grep -i "member set 2"'
check_unreadable quorate partner/partner/offline/*
check_sandbox quorate

# systemd restarts a node that is killed. The ledger needs that node for its quorum.
systemctl kill --signal KILL quorate
restarted() { [ "$(property quorate NRestarts)" = 1 ]; }
eventually restarted
eventually curl -fsS http://127.0.0.1:8449/readyz
echo passed
