# TestUnitingHasNoDeadEnd runs this script in its own namespaces. beta unites with corp, and loses $LOSE on the way.
# $DISK says what its directories are, and $SEAT whether it becomes a member.
trap 'test $? = 0 || tail -n 15 *.log *.out' EXIT
ip link set lo up
corp() { QUORATE_CONFIG=$PWD/corp-home/config.json quorate "$@"; }
eventually() { for _ in $(seq 600); do "$@" && return; sleep 0.1; done; return 1; }
stop() { kill $daemon; wait $daemon; }
fingerprint() { $1 gov member list | grep -oP 'fingerprint \K\w{64}'; }
serial() { openssl x509 -in $1 -noout -serial | cut -d= -f2; }
crl() { curl -fsS $(openssl x509 -in $1 -noout -ext crlDistributionPoints | grep -o 'http.*'); }
listed() { crl $1 | openssl crl -inform DER -noout -text | grep $(serial $1); }
verdict() { { corp cert status $1 || true; } | grep "verdict: $2"; }
is_member() { quorate join beta | grep 'is a member'; }
issue() {
	quorate authority credential add --allow $1.beta.example --json >credential.json
	openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out $1.key
	openssl cmp -server localhost:8442/.well-known/cmp -cmd ir -ref $(jq -r .id credential.json) \
		-secret pass:$(jq -r .secret credential.json) -newkey $1.key -subject /CN=$1.beta.example -certout $1.pem
}
lot() {
	quorate batch new --org beta --range BETA-${1}1..BETA-${1}3 --dns-suffix units.beta.example \
		--signer beta/offline/line.key --out $1.batch --key-archive $1.tar
	quorate batch submit --signer beta/offline/line.key --receipts $1.receipts $1.batch
	quorate batch receipt --receipts $1.receipts --out . BETA-$1{1,2,3}
}
# place puts beta's directories on disks of the kind $DISK, and disks prints where they are.
place() {
	test $DISK != plain || return 0
	for dir in beta/state beta/state/node beta/offline; do
		disk=$(mktemp -d -p $PWD)/disk
		mv $dir $disk
		case $DISK in
		link) ln -s $disk $dir ;;
		bind) mkdir $dir; mount --bind $disk $dir ;;
		mount) mkdir $dir; mount -t tmpfs -o size=128m disk $dir; cp -a $disk/. $dir ;;
		esac
	done
}
disks() { stat -L -c %d:%i beta/state beta/state/node beta/offline; }
ADMIN="--signer beta/offline/admin.key"
VOTE="--signer corp/offline/governance.key --yes"

corp init corp --dns corp.example --vendor --host localhost --port 8450 >init.out
corp serve --config corp/quorate.json >corp.log 2>&1 &
quorate init beta --dns beta.example --host localhost --vendor --operator --port 8440 >init.out
if [ $LOSE = all-but-database ]; then
	DATABASE=postgres://quorate@127.0.0.1/postgres
	not_root() { unshare --map-user=1 --map-group=1 "$@"; }
	not_root $POSTGRES/initdb --no-sync --no-locale --encoding=UTF8 --auth=trust --username=quorate database
	not_root $POSTGRES/pg_ctl start -D database -l postgres.log -o "-k ''"
	quorate serve move-database --config beta/quorate.json --database $DATABASE
fi
place
disks >disks
serve beta/quorate.json
eventually grep -q '^ready' corp.log
apply() { quorate unite beta --node http://127.0.0.1:8450 $CONFIRMED ${SEAT:+--host localhost}; }
CONFIRMED="--confirmed corp=$(fingerprint corp)"
issue stolen
issue late
quorate authority certificate revoke --yes --reason keyCompromise $(serial stolen.pem)
lot 1
quorate cert revoke --reason keyCompromise $ADMIN BETA-12.pem

# An applicant that has given up is in the way only until it has ended.
QUORATE_CONFIG=$PWD/gone-home/config.json quorate join gone --node http://127.0.0.1:8440 \
	--confirmed beta=$(fingerprint quorate) --org gone --vendor --namespace serial:GONE-
quorate gov propose --signer beta/offline/governance.key --yes gone/application
fails 'cannot-unite.*also has gone' apply
echo '{"operations": [{"organisation-change": {"organisation": "gone", "state": "ended"}}]}' >end.json
quorate gov propose --signer beta/offline/governance.key --yes end.json
apply
corp gov propose $VOTE beta/application
proposal=$(apply | grep -oP 'Proposal \K\d+' || true)
quorate backup before.zip --config beta/quorate.json
cp -a beta/offline/. safe
stop

# full DIR runs the command while that disk is full.
full() {
	cat /dev/zero >$1/filler || true
	fails 'no space left' quorate unite beta --yes
	rm $1/filler
}
if [ $LOSE = room ]; then
	mkdir beta/archive
	mount -t tmpfs -o size=8m disk beta/archive
	for dir in state state/node offline archive; do full beta/$dir; done
	test ! -e beta/state/uniting.json -a ! -e beta/state/node/next
fi

# A directory in the place of a file stops the command when everything has arrived. The owner then revokes more.
mkdir -p beta/archive/genesis.block
fails 'stopped in the stage archive' quorate unite beta --yes
rmdir beta/archive/genesis.block
quorate cert revoke --yes --scope key $ADMIN BETA-13.pem
quorate cert revoke --yes $ADMIN late.pem

case $LOSE in
directory)
	rm -r beta/uniting
	serve beta/quorate.json
	eventually listed stolen.pem
	fails 'uniting' quorate cert revoke --node http://127.0.0.1:8440 --policy beta/state/policy $ADMIN BETA-11.pem
	fails 'uniting' quorate backup during.zip --config beta/quorate.json
	quorate unite beta | grep 'Stop the daemon'
	stop
	;;
room)
	for dir in state state/node archive; do full beta/$dir; done
	;;
*)
	if [ $LOSE = finished ]; then
		quorate unite beta --yes
		serve beta/quorate.json
		eventually is_member
		# The two members cannot go on without beta's node, so they remove it first.
		corp gov member remove --approve $VOTE beta >remove.out
		corp gov approve --signer beta/offline/governance.key --yes $(grep -oP '^proposal +log index \K\d+' remove.out)
		stop
		CONFIRMED="--confirmed corp=$(fingerprint corp)"
	fi
	mv beta lost
	rm -r home
	mkdir beta
	cp -a $(test $LOSE = line-key && echo safe || echo lost/offline/.) beta/offline
	quorate restore before.zip --config beta/quorate.json --sole-member --yes ${DATABASE:+--database $DATABASE}
	place
	disks >disks
	if [ $LOSE != all-but-database ]; then
		serve beta/quorate.json
		stop
	fi
	if [ $LOSE = finished ]; then
		fails 'apply without --host' apply
		SEAT=
	fi
	test -z "$SEAT" || corp gov withdraw $VOTE $proposal
	apply
	test -z "$SEAT" || corp gov propose $VOTE beta/application
	if [ $LOSE = line-key ]; then
		fails 'already registered the key' quorate unite beta --yes
		quorate org key revoke --from-index 1000000000000 $ADMIN --yes --node http://127.0.0.1:8450 \
			--policy beta/uniting/applicant/state/policy $(grep -oP 'the key \K\w{64}' failed.out)
	fi
	;;
esac

quorate unite beta --yes | grep 'Keep all your older backups'
disks | diff disks -
test ! -e beta/uniting -a -d beta/archive/log
test -n "$SEAT" -o -z "$(ls -A beta/state/node/)"
if [ $LOSE = finished ]; then
	quorate serve --config beta/quorate.json >serve.out 2>&1 &
	restored() { curl -s http://localhost:8442/readyz | grep restored; }
	eventually restored
	fails 503 crl stolen.pem
fi
if [ $LOSE = finished -o $LOSE = all-but-database ]; then
	quorate serve admin recover --config beta/quorate.json --out admin.json admin
	export QUORATE_SERVICE=admin.json
fi
if [ $LOSE = finished ]; then
	quorate serve accept-restore --yes
else
	serve beta/quorate.json
fi
test -z "$SEAT" || eventually is_member
eventually listed stolen.pem
eventually listed late.pem
verdict BETA-11.pem good
verdict BETA-12.pem revoked
verdict BETA-13.pem revoked
issue next
verdict next.pem good
lot 2
quorate batch revoke --yes $ADMIN 1.batch
eventually verdict BETA-11.pem revoked
verdict BETA-21.pem good
