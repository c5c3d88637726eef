# A member has also founded a further channel. That channel accepts neither a backup nor a plan of the main channel.
QUORATE_CONFIG=$PWD/contexts/config.json quorate init b2b --channel b2b --dns ca-a.example --host 127.0.0.1 \
	--main-node "${URL[a]}" --main-policy q/policy
b2b=--config=b2b/quorate.json

publish first
quorate node backup "$(config a)" main.zip
says 'backed up channel b2b' quorate node backup $b2b b2b.zip
refuses 'nothing was restored' quorate node restore $b2b b2b.zip
crash a b c d
quorate node continue plan "$(config a)" --source main.zip "${QUORUM[@]}" main.plan
approve main.plan a b c
start a b c d
ready a b c d
refuses 'a recovery plan is not submitted' quorate sign --submit main.plan

rm -r b2b/state/node/data
refuses 'no checkpoint of channel b2b' quorate node restore $b2b main.zip
refuses 'bad-approval: the plan is for channel' quorate node continue execute $b2b --source b2b.zip main.plan
