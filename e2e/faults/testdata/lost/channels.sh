# The members have a further channel. One member is restored from its backup, and then all four lose everything.
cat >b2b.json <<END
{"consortium": "cells.example", "channel": "b2b", "organisations": [
  $(member a 8), $(member b 9), $(member c 10), $(member d 11),
  {"name": "acme", "legal_name": "Acme", "roles": ["vendor"], "admins": 1, "admins_needed": 1, "profiles": ["small-cell"],
   "quota_day": 100, "quota_total": 100, "serial_prefixes": ["ACME-"], "dns_suffixes": ["acme.example"]}]}
END
governance() { echo "--signer=q/orgs/ca-$1/governance.key"; }
mkdir public
cp -r q/orgs/acme public
for m in a b c d; do
	quorate channel keys --member ca-$m --dir b2b/$m
	cp -r b2b/$m/public/ca-$m public
done
quorate channel draft --main q/genesis.block --genesis b2b.json --keys public --out b2b.draft
for m in a b c d; do
	quorate sign --yes --main q/genesis.block --signer b2b/$m/keys/governance.key --admin q/orgs/ca-$m/admin-1.key --out $m.sig b2b.draft
done
quorate channel create --main q/genesis.block --draft b2b.draft --block-key b2b/a/keys/block.key --out b2b ./*.sig
index=$(quorate channel propose --json "$(governance a)" b2b/proposal | sed -n 's/.*"\(leaf\|proposal\)": *\([0-9][0-9]*\).*/\2/p' | head -n 1)
for m in a b c; do quorate gov approve "$(governance $m)" "$index"; done
quorate channel announce "$(governance a)" b2b/proposal

declare -A B2B=([a]=http://${ADDRESS[8]} [b]=http://${ADDRESS[9]} [c]=http://${ADDRESS[10]} [d]=http://${ADDRESS[11]})
b2b() { echo "--config=b2b/$1/node.json"; }
start_b2b() {
	for m; do spawn "b2b-$m" quorate node "$(b2b "$m")"; done
	for m; do await curl -sf "${B2B[$m]}/readyz"; done
}
for m in a b c d; do
	quorate channel configure --genesis b2b.json --member ca-$m --dir b2b/$m b2b/genesis.block
	quorate node init "$(b2b $m)"
done
start_b2b a b c d
QUORATE_NODE+=,${B2B[a]},${B2B[b]},${B2B[c]},${B2B[d]}
quorate key new b2b-line
quorate org key register --channel b2b --signer q/orgs/acme/admin-1.key --org acme --namespace serial:ACME- --namespace dns:acme.example b2b-line.key

# publish_both NAME publishes a new device on both channels.
publish_both() { publish "$1"; quorate cert submit --channel b2b --signer b2b-line.key --out "$1/b2b" "$1/cert.pem"; }

publish_both first
says 'backed up channel b2b' quorate node backup "$(b2b d)" d.zip
refuses 'nothing was restored' quorate node restore "$(b2b d)" d.zip
quorate node backup "$(config d)" main.zip
publish_both second
crash b2b-d
rm -r b2b/d/data
refuses 'no checkpoint of channel b2b' quorate node restore "$(b2b d)" main.zip
says 'restored channel b2b' quorate node restore "$(b2b d)" d.zip
quorate node check "$(b2b d)"
start_b2b d
await test ! -e b2b/d/data/orderer/rejoin
crash b2b-a # The next blocks need the restored member.
publish_both third

crash b2b-{b,c,d}
quorate node backup "$(b2b b)" b.zip
rm -r b2b/?/data
quorate node backup "$(config b)" main.zip
lose a b c d
for m in a b c d; do quorate node restore "$(b2b $m)" d.zip; done
quorate node continue plan "$(config a)" --source main.zip "${QUORUM[@]}" main.plan
approve main.plan a b c
quorate node continue plan "$(b2b a)" --source b.zip "${QUORUM[@]}" b2b.plan
for m in a b c; do quorate sign --offline --yes --signer b2b/$m/keys/governance.key b2b.plan; done
refuses 'bad-approval: the plan is for channel' quorate node continue execute "$(b2b a)" --source b.zip main.plan
for m in a b c d; do
	quorate node continue execute "$(config $m)" --source main.zip main.plan
	quorate node continue execute "$(b2b $m)" --source b.zip b2b.plan
done
start a b c d
start_b2b a b c d
ready a b c d
publish_both fourth
says good quorate cert status --channel b2b second/cert.pem
refuses 'a recovery plan is not submitted' quorate sign --submit main.plan
clean
crash b2b-{a,b,c,d}
for m in a b c d; do quorate node check "$(b2b $m)"; done
[ -z "$(find b2b -path '*/evidence/*')" ]
