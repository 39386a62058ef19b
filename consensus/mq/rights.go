package mq

import (
	"bytes"
	"cmp"
	"slices"
	"strings"
)

// Rights limits a caller to some topics, queues, logs and groups. Each field has patterns as in [Queue].Topics. The zero value
// gives no right. [github.com/coterie-go/coterie/consensus/embed.QueueRules] puts Rights into a policy.
//
// Inspect needs Consume or Manage, and List needs one of them for ">". Each consumer may inspect the name "probe".
// The names of producers belong to all publishers, so give a [Message].Producer a name that the other publishers cannot guess.
type Rights struct {
	Publish []string // the topics of the caller's messages
	// Consume has the queues for Take, Peek and the end of a delivery, the logs for Read, and the groups to join.
	Consume []string
	// Manage has the names for Declare, Delete, Purge, Redrive, Seek and DeleteKey. It must include the DeadLetter of a declared
	// queue, unless that is the default. A declared group needs Consume for its log.
	Manage []string
	// Subscribe has the topics that a declared queue or log may take. Otherwise the owner of one queue could read all messages.
	Subscribe []string
}

// AllowsCommand reports whether the rights cover all parts of a command of a [Store]. They cover no malformed command.
func (r Rights) AllowsCommand(command []byte) bool {
	q := requests.Get().(*request)
	defer q.recycle()
	return q.parse(command) == nil && r.allows(q)
}

// AllowsQuery is AllowsCommand for a query.
func (r Rights) AllowsQuery(query []byte) bool {
	if bytes.Equal(query, probe) && len(r.Consume) > 0 { // a waiting consumer checks its replica so
		return true
	}
	var q request
	if q.parse(query) != nil {
		return false
	}
	// Each Client asks for the rules. As commands, these verbs would change the whole store.
	return q.verb == verbSettle || q.verb == verbThirdRules || r.allows(&q)
}

// Missing returns the first right that a command or a query needs and r lacks: "publish", "consume", "manage", "subscribe", or
// "consume or manage". The name is the topic, queue, log or group in the request. It is empty if a right for any name would do.
//
// The right is empty if r covers the request, but also if no Rights cover it. So decide by [Rights.AllowsCommand] and
// [Rights.AllowsQuery], and use Missing to explain their denial.
func (r Rights) Missing(commandOrQuery []byte) (right, name string) {
	var q request
	if q.parse(commandOrQuery) != nil {
		return "", ""
	}
	missing := r.lacks(&q)
	return missing.right, missing.name
}

// lack is a missing right. The zero value says that nothing is missing.
type lack struct {
	right, name string
	never       bool // no Rights cover the request
}

func (r Rights) allows(q *request) bool { return r.lacks(q) == lack{} }

func (r Rights) lacks(q *request) lack {
	switch q.verb {
	case verbCommit:
		return r.lacksForBatch(&q.batch)
	case verbResults:
		return cmp.Or(r.toConsume(q.name), r.lacksForBatch(&q.batch))
	case verbTake:
		return r.toConsume(q.take.Queue)
	case verbPeek:
		return r.toConsume(q.peek.Queue)
	case verbRead:
		return r.toConsume(q.read.Log)
	case verbInspect:
		return r.toInspect(q.name)
	case verbList:
		return r.toInspect(">")
	case verbDeclare:
		return r.lacksForDeclaration(q.declaration)
	case verbDelete, verbPurge, verbDeleteKey:
		return r.toManage(q.name)
	case verbRedrive:
		return r.toManage(q.peek.Queue)
	case verbSeek:
		return r.toManage(q.claim.Group)
	default:
		return lack{never: true}
	}
}

func (r Rights) lacksForBatch(b *Batch) lack {
	for i := range b.Publish {
		if missing := uncovered("publish", r.Publish, b.Publish[i].Topic); missing != (lack{}) {
			return missing
		}
	}
	for _, d := range b.deliveries {
		if missing := r.toConsume(d.Queue); missing != (lack{}) {
			return missing
		}
	}
	for _, claim := range b.Positions {
		if missing := r.toConsume(claim.Group); missing != (lack{}) {
			return missing
		}
	}
	if b.Heartbeat.Group == "" {
		return lack{}
	}
	return r.toConsume(b.Heartbeat.Group)
}

func (r Rights) lacksForDeclaration(d Declaration) lack {
	switch d := d.(type) {
	case Queue:
		// Dead letters are a way to put messages into another queue.
		var dead lack
		if d.DeadLetter != "" && d.DeadLetter != d.Name+".dead" {
			dead = r.toManage(d.DeadLetter)
		}
		return cmp.Or(r.toManage(d.Name), dead, uncovered("subscribe", r.Subscribe, d.Topics...))
	case Log:
		return cmp.Or(r.toManage(d.Name), uncovered("subscribe", r.Subscribe, d.Topics...))
	case Group:
		return cmp.Or(r.toManage(d.Name), r.toConsume(d.Log))
	case Producer:
		if len(r.Publish) == 0 {
			return lack{right: "publish"}
		}
		return lack{}
	default:
		return lack{never: true}
	}
}

func (r Rights) toConsume(name string) lack { return uncovered("consume", r.Consume, name) }

func (r Rights) toManage(name string) lack { return uncovered("manage", r.Manage, name) }

func (r Rights) toInspect(name string) lack {
	if covered(r.Consume, name) || covered(r.Manage, name) {
		return lack{}
	}
	return lack{right: "consume or manage", name: name}
}

// uncovered returns the first wanted name or pattern that the granted patterns of a right do not cover.
func uncovered(right string, granted []string, wanted ...string) lack {
	for _, name := range wanted {
		if !covered(granted, name) {
			return lack{right: right, name: name}
		}
	}
	return lack{}
}

// covered reports whether the wanted name or pattern lies within one of the granted patterns.
func covered(granted []string, wanted string) bool {
	return slices.ContainsFunc(granted, func(outer string) bool { return covers(outer, wanted) })
}

// covers reports whether the outer pattern matches each topic that the inner pattern matches.
func covers(outer, inner string) bool {
	for outer != ">" {
		granted, outerRest, outerGoesOn := strings.Cut(outer, ".")
		wanted, innerRest, innerGoesOn := strings.Cut(inner, ".")
		fits := granted == wanted || granted == "*"
		if !fits || wanted == ">" || outerGoesOn != innerGoesOn {
			return false
		}
		if !outerGoesOn {
			break
		}
		outer, inner = outerRest, innerRest
	}
	return true
}
