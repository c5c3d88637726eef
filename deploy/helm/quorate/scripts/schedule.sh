# Takes a backup whenever the newest is too old, so restarts neither add nor skip one. A failure must not end the
# container, because the pod would then not be ready. The alert QuorateBackupOld reports it.
trap exit TERM

# The daemon must be ready, because a backup of a node that is not running would lock it out of its directory.
is_due() {
	[ -z "$(find /backups -name '*Z.zip' -mmin -{{ mul 60 .hours }})" ] &&
		quorate serve --probe --config quorate.json >/dev/null 2>&1
}

while :; do
	if is_due; then sh /etc/quorate/config/backup.sh; fi
	sleep 60 &
	wait
done
