package embed

import (
	"context"
	"net/http"
	"strings"

	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/mq"
	"github.com/coterie-go/coterie/internal/denial"
)

// This file names the right that a denied caller lacks, in the words of the policy file of coterie serve. The caller reads these
// texts too. So they come only from its request, and never from the stores. The keys of a lease go only to the log.

// anyDataRight lists the rights that include MayConnect.
const anyDataRight = "read, write, publish, consume, manage or subscribe"

func missingToConnect() denial.Missing { return denial.Missing{Right: anyDataRight} }

// missingAll is for membership changes and Config.StateMachine, which have no word of their own.
func missingAll() denial.Missing { return denial.Missing{Right: "all"} }

// missingNoRight is for a request that no right permits.
func missingNoRight() denial.Missing { return denial.Missing{} }

func missingForKeys(ctx context.Context, method string, span kv.Span) denial.Missing {
	missing := denial.Missing{Right: "read", Object: describeSpan(span)}
	if method == MayWriteKeys {
		missing.Right = "write"
	}
	if denial.IsForLease(ctx) {
		missing.Alias = "the keys of the lease"
	}
	return missing
}

func describeSpan(span kv.Span) string {
	switch span {
	case kv.Span{}:
		return "all keys"
	case kv.Key(span.From):
		return "the key " + denial.Quote(span.From)
	case kv.Prefix(span.From):
		return "the prefix " + denial.Quote(span.From)
	case kv.Span{From: span.From}:
		return "the keys from " + denial.Quote(span.From)
	}
	return "the keys from " + denial.Quote(span.From) + " to " + denial.Quote(span.To)
}

// triedKey has a *triedRights.
type triedKey struct{}

// triedRights collects the rights of the caller's QueueRules that have not covered a request.
type triedRights []mq.Rights

// missing names the part of an encoded request that none of the rights covers.
func (tried triedRights) missing(method string, request []byte) denial.Missing {
	var union mq.Rights
	for _, r := range tried {
		union.Publish = append(union.Publish, r.Publish...)
		union.Consume = append(union.Consume, r.Consume...)
		union.Manage = append(union.Manage, r.Manage...)
		union.Subscribe = append(union.Subscribe, r.Subscribe...)
	}
	right, name := union.Missing(request)
	if right == "" && len(tried) > 0 { // each part has its right, but the rights of several rules do not add up
		right, name = tried[0].Missing(request)
	}
	switch {
	case right != "":
		return missingForQueues(right, name)
	case method == MayReadQueues && len(tried) == 0: // the query for the rules of the store, which all QueueRules permit
		return denial.Missing{Right: "publish, consume or manage"}
	}
	return missingAll() // a command for the whole store, or a malformed request
}

func missingForQueues(right, name string) denial.Missing {
	switch {
	case name == "":
		return denial.Missing{Right: right}
	case right == "publish", right == "subscribe":
		return denial.Missing{Right: right, Object: "the topic " + denial.Quote(name)}
	}
	return denial.Missing{Right: right, Object: denial.Quote(name)} // a queue, a log or a group
}

// missingForRoute names the right for an HTTP request whose body is still unread.
func missingForRoute(r *http.Request, pattern, method string) denial.Missing {
	verb, path, _ := strings.Cut(pattern, " ")
	keys := MayWriteKeys
	if verb == http.MethodGet {
		keys = MayReadKeys
	}
	switch part, rest, _ := strings.Cut(strings.TrimPrefix(path, "/v1/"), "/"); {
	case method == MayInspect:
		return denial.Missing{Right: "inspect"}
	case method == MayOperate:
		return missingAll()
	case method == MayBackUp:
		return denial.Missing{Right: "backup"}
	case part == "admin": // the keys of a backup or a restore
		return missingForKeys(r.Context(), keys, kv.Span{})
	case part == "kv" && rest != "":
		return missingForKeys(r.Context(), keys, kv.Key(r.PathValue("key")))
	case part == "kv", part == "watch":
		return missingForKeys(r.Context(), keys, (&call{query: r.URL.Query()}).spanOfQuery())
	case part == "txn", part == "leases":
		return missingToConnect()
	case part == "topics":
		return missingForQueues("publish", r.PathValue("topic"))
	}
	return missingForQueueRoute(pattern, r.PathValue("name"))
}

func missingForQueueRoute(pattern, name string) denial.Missing {
	switch pattern {
	case "GET /v1/queues":
		return missingForQueues("consume or manage", ">")
	case "GET /v1/queues/{name}":
		return missingForQueues("consume or manage", name)
	case "POST /v1/queues/{name}/take", "POST /v1/queues/{name}/{verb}/{token}", "GET /v1/queues/{name}/messages":
		return missingForQueues("consume", name)
	}
	return missingForQueues("manage", name)
}
