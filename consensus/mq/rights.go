package mq

import (
	"bytes"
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

func (r Rights) allows(q *request) bool {
	switch q.verb {
	case verbCommit:
		return r.allowsBatch(&q.batch)
	case verbResults:
		return covered(r.Consume, q.name) && r.allowsBatch(&q.batch)
	case verbTake:
		return covered(r.Consume, q.take.Queue)
	case verbPeek:
		return covered(r.Consume, q.peek.Queue)
	case verbRead:
		return covered(r.Consume, q.read.Log)
	case verbInspect:
		return covered(r.Consume, q.name) || covered(r.Manage, q.name)
	case verbList:
		return covered(r.Consume, ">") || covered(r.Manage, ">")
	case verbDeclare:
		return r.allowsDeclaration(q.declaration)
	case verbDelete, verbPurge, verbDeleteKey:
		return covered(r.Manage, q.name)
	case verbRedrive:
		return covered(r.Manage, q.peek.Queue)
	case verbSeek:
		return covered(r.Manage, q.claim.Group)
	default:
		return false
	}
}

func (r Rights) allowsBatch(b *Batch) bool {
	for i := range b.Publish {
		if !covered(r.Publish, b.Publish[i].Topic) {
			return false
		}
	}
	for _, d := range b.deliveries {
		if !covered(r.Consume, d.Queue) {
			return false
		}
	}
	for _, claim := range b.Positions {
		if !covered(r.Consume, claim.Group) {
			return false
		}
	}
	return b.Heartbeat.Group == "" || covered(r.Consume, b.Heartbeat.Group)
}

func (r Rights) allowsDeclaration(d Declaration) bool {
	switch d := d.(type) {
	case Queue:
		// Dead letters are a way to put messages into another queue.
		ownDead := d.DeadLetter == "" || d.DeadLetter == d.Name+".dead" || covered(r.Manage, d.DeadLetter)
		return ownDead && covered(r.Manage, d.Name) && covered(r.Subscribe, d.Topics...)
	case Log:
		return covered(r.Manage, d.Name) && covered(r.Subscribe, d.Topics...)
	case Group:
		return covered(r.Manage, d.Name) && covered(r.Consume, d.Log)
	case Producer:
		return len(r.Publish) > 0
	default:
		return false
	}
}

// covered reports whether each wanted name or pattern lies within one of the granted patterns.
func covered(granted []string, wanted ...string) bool {
	for _, inner := range wanted {
		if !slices.ContainsFunc(granted, func(outer string) bool { return covers(outer, inner) }) {
			return false
		}
	}
	return true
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
