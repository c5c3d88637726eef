# A member has also founded a further channel. That channel accepts neither a backup nor a log of the main channel.
QUORATE_CONFIG=$PWD/contexts/config.json quorate init b2b --channel b2b --dns ca-a.example --host 127.0.0.1 \
	--main-node "${URL[a]}" --main-policy q/policy
b2b=--config=b2b/quorate.json

publish first
quorate backup "$(config a)" backup.zip
quorate node continue export "$(config a)" main.zip
crash a b c d
quorate node continue plan "$(config a)" --source main.zip "${QUORUM[@]}" main.plan
approve main.plan a b c
start a b c d
ready a b c d
refuses 'a recovery plan is not submitted' quorate sign --submit main.plan

rm -r b2b/state/node/data
refuses 'from another service or node' quorate restore $b2b backup.zip --sole-member
refuses 'no checkpoint of channel b2b' quorate restore $b2b --source main.zip --sole-member
