# The members have a further channel. One member is restored from its backup, and then all four lose everything.
cat >b2b.json <<END
{"consortium": "cells.example", "channel": "b2b", "organisations": [
$(for m in a b c d; do echo "{\"name\": \"ca-$m\", \"legal_name\": \"$m\", \"roles\": [\"member\"], \"admins\": 1, \"admins_needed\": 1},"; done)
  {"name": "acme", "legal_name": "Acme", "roles": ["vendor"], "admins": 1, "admins_needed": 1, "profiles": ["small-cell"],
   "quota_day": 100, "quota_total": 100, "serial_prefixes": ["ACME-"], "dns_suffixes": ["acme.example"]}]}
END
governance() { echo "--signer=q/orgs/ca-$1/governance.key"; }
quorate channel draft --main q/genesis.block --genesis b2b.json --keys q/orgs --out b2b.draft
for m in a b c d; do quorate sign --yes --main q/genesis.block "$(governance $m)" --out $m.sig b2b.draft; done
quorate channel create --main q/genesis.block --draft b2b.draft --block-key q/orgs/ca-a/block.key --out b2b ./*.sig
index=$(quorate channel propose --json "$(governance a)" b2b/proposal | sed -n 's/.*"\(leaf\|proposal\)": *\([0-9][0-9]*\).*/\2/p' | head -n 1)
for m in a b c; do quorate gov approve "$(governance $m)" "$index"; done
quorate channel announce "$(governance a)" b2b/proposal
for m in a b c d; do quorate channel join "$(config $m)" b2b/genesis.block; done
both_ready() { ready "$@"; for m; do await curl -sf "${URL[$m]}/readyz/b2b"; done; }
both_ready a b c d
quorate key new b2b-line
quorate org key register --channel b2b --signer q/orgs/acme/admin-1.key --org acme --namespace serial:ACME- --namespace dns:acme.example b2b-line.key

# publish_both NAME publishes a new device on both channels.
publish_both() { publish "$1"; quorate cert submit --channel b2b --signer b2b-line.key --out "$1/b2b" "$1/cert.pem"; }
lose_both() { lose "$@"; for m; do rm -r "q/members/ca-$m/channels"; done; }

publish_both first
says 'backed up channel b2b' quorate node backup "$(config d)" d.zip
refuses 'nothing was restored' quorate node restore "$(config d)" d.zip
publish_both second
lose_both d
says 'restored channel b2b' quorate node restore "$(config d)" d.zip
quorate node check --deep "$(config d)"
start d
both_ready d
await test ! -e q/nodes/ca-d/orderer/rejoin -a ! -e q/members/ca-d/channels/b2b/data/orderer/rejoin
crash a # The next blocks need the restored member.
publish_both third

crash b
quorate node backup "$(config b)" b.zip
rm -r q/nodes/ca-[ab] q/members/ca-[ab]/channels
lose_both c d
for m in a b c d; do quorate node restore "$(config $m)" d.zip; done
for channel in main b2b; do
	quorate node continue plan "$(config a)" --channel $channel --source b.zip "${QUORUM[@]}" $channel.plan
	approve $channel.plan a b c
done
refuses 'bad-approval: the plan is for channel' quorate node continue execute "$(config a)" --channel b2b --source b.zip main.plan
for m in a b c d; do
	for channel in main b2b; do quorate node continue execute "$(config $m)" --channel $channel --source b.zip $channel.plan; done
done
start a b c d
both_ready a b c d
publish_both fourth
says good quorate cert status --channel b2b second/cert.pem
refuses 'a recovery plan is not submitted' quorate sign --submit main.plan
clean
