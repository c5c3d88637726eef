# Takes one backup, points /backups/latest at it, and deletes the oldest ones.
set -eu
name=$(date -u +%Y%m%dT%H%M%SZ).zip
quorate backup --config quorate.json "/backups/$name"
cd /backups
ln -sf "$name" latest
ls -r -- *Z.zip | tail -n +{{ add1 .keep }} | xargs -r rm --
