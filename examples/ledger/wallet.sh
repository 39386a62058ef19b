#!/bin/sh
# A client of the ledger that trusts no single node. NODES lists the four addresses.
set -euf
nodes=${NODES:-127.0.0.1:8801 127.0.0.1:8802 127.0.0.1:8803 127.0.0.1:8804}

fail() { echo "$1" >&2; exit 1; }
hex() { od -An -v -tx1 | tr -d ' \n'; }
account() { openssl pkey -in "$1" -pubout -outform DER | hex | sed -n 's/^302a300506032b6570032100//p' | grep . || fail "$1 is no Ed25519 key"; }

# agreed prints the response that two nodes give for an account. Each node gets one short line, so it cannot vote twice.
agreed() {
	for try in 1 2 3 4 5; do # a transfer can fall between two answers
		answer=$(for node in $(printf '%s\n' $nodes | sort -u); do
			printf '%s\n' "$(curl -s -m $((3 * try)) "http://$node/accounts/$1" | head -c 300 | tr -cd 'a-z0-9 :-')" &
		done | grep -E '^([0-9]+ [0-9]+ |refused)' | sort | uniq -d | head -n 1)
		case $answer in
		refused*) fail "$answer" ;;
		?*) echo "$answer"; return ;;
		esac
	done
	fail "no two nodes agree"
}

# pay sends a transfer to one node after another, until two nodes show it as the last transfer of the account.
pay() {
	from=$(account "$1")
	lock=$1.paying # two equal payments at once would be one transfer
	mkdir "$lock" || fail "cannot lock the key; if no other payment is in progress, remove $lock"
	trap 'rm -r "$lock"' EXIT
	trap 'exit 1' HUP INT TERM
	before=$(agreed "$from")
	sequence=$(($(echo "$before" | cut -d ' ' -f 2) + 1)) text=$lock/text reasons=
	printf '%s' "$from $2 $3 $sequence" >"$text"
	signature=$(openssl pkeyutl -sign -rawin -inkey "$1" -in "$text" | hex)
	for node in $nodes; do
		reason=$(curl -s -m 12 --data-raw "$(cat "$text") $signature" "http://$node/transfers" | head -c 300 | tr -cd 'A-Za-z0-9 :;')
		after=$(agreed "$from") || break
		[ "${after##* }" != "$signature" ] || { echo "done: transfer $sequence"; return; }
		[ "$(echo "$after" | cut -d ' ' -f 2)" -le "$sequence" ] || break # later transfers hide the outcome
		reasons=$(printf '%s\n%s' "$reasons" "$reason")
		reason=$(echo "$reasons" | grep '^refused' | sort | uniq -d)
		[ -z "$reason" ] || fail "$reason"
	done
	fail "the outcome of transfer $sequence is unknown; look at the balance before you pay again"
}

case ${1:-}/$# in
account/2) account "$2" ;;
balance/2) answer=$(agreed "${2:-none}"); echo "${answer%% *}" ;;
pay/4) pay "$2" "$3" "$4" ;;
*) fail "usage: wallet.sh account KEYFILE | balance ACCOUNT | pay KEYFILE ACCOUNT AMOUNT" ;;
esac
