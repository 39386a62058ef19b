package main

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/embed"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/mq"
	"github.com/coterie-go/coterie/internal/callopt"
	"github.com/coterie-go/coterie/internal/topic"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/rpc/access"
)

// policyFile gives the rights of a file to a guard. Each line has a caller, a right, and the objects of that right. Each caller is a
// role of its own, so a new policy is the whole reload.
type policyFile struct {
	guard   *access.Guard
	callers atomic.Pointer[map[string]*grants]
}

// newPolicyFile permits nothing until the first load.
func newPolicyFile(log *slog.Logger) *policyFile {
	guard, _ := access.New(access.Config{PeerAsRole: true, Policy: new(access.Policy), Log: log}) // the config is valid
	return &policyFile{guard: guard}
}

// load replaces the whole policy, or nothing.
func (f *policyFile) load(content []byte) error {
	callers, err := parsePolicy(content)
	if err != nil {
		return err
	}
	var rules []access.Rule
	for name, g := range callers {
		rules = append(rules, g.rules(name)...)
	}
	policy, err := access.NewPolicy(rules...)
	if err != nil {
		return err
	}
	f.callers.Store(&callers)
	f.guard.SetPolicy(policy)
	return nil
}

// nameCallers tells the guard the name in the certificate of each request.
func (f *policyFile) nameCallers(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if len(r.TLS.VerifiedChains) > 0 {
			r = r.WithContext(callopt.WithPeer(r.Context(), f.nameOf(r.TLS.PeerCertificates[0])))
		}
		next.ServeHTTP(w, r)
	})
}

// nameOf returns the first name of a certificate that the policy knows. These are the names that a Go client may give as its ID.
// For an unknown certificate it returns a text for the log. That text has a space, so it is not a caller of a policy.
func (f *policyFile) nameOf(cert *x509.Certificate) string {
	var names []string
	for _, uri := range cert.URIs {
		name, _ := url.PathUnescape(uri.Opaque) // CheckCertificate rejects a malformed URI
		if transport.CheckCertificate(cert, coterie.NodeID(name)) == nil {
			names = append(names, name)
		}
	}
	names = append(names, cert.DNSNames...)
	callers := *f.callers.Load()
	for _, name := range names {
		if callers[name] != nil {
			return name
		}
	}
	return fmt.Sprint("a certificate with the names ", names)
}

func parsePolicy(content []byte) (map[string]*grants, error) {
	callers := map[string]*grants{}
	err := eachLine(content, func(line []word) error {
		words, err := plainWords(line)
		if err != nil {
			return err
		}
		name := words[0]
		switch {
		case len(words) < 2:
			return errors.New("want a caller, a right and its objects, as in: shop read config/*")
		case name == "localhost":
			return errors.New("each certificate of coterie certs has the name localhost; give the caller another name")
		case name == "", strings.ContainsAny(name, "* "), strings.HasSuffix(name, ":"):
			return fmt.Errorf("%q is not a caller; want one whole name from a certificate", name)
		case callers[name] == nil:
			callers[name] = new(grants)
		}
		return callers[name].add(strings.ToLower(words[1]), words[2:])
	})
	if err == nil && len(callers) == 0 { // more likely a failed copy than the wish to lock out everybody
		err = errors.New("the file gives no right; want a line such as: admin all")
	}
	return callers, err
}

// commentSigns begin a comment in other languages, or in prose. An editor may turn two hyphens into one of the dashes.
var commentSigns = []string{"--", "//", "\u2013", "\u2014", "(", "<!--"}

// plainWords returns the texts of a line. It rejects a second right and a foreign comment, because the words behind them would
// become objects of the first right. A word in quotes is always a name.
// So is a last word such as backup, because no word follows it.
func plainWords(line []word) (texts []string, err error) {
	for i, w := range line {
		begins := func(sign string) bool { return strings.HasPrefix(w.text, sign) }
		right := strings.TrimSuffix(strings.ToLower(w.text), ":")
		switch {
		case w.quoted:
		case w.text == "-", strings.HasSuffix(w.text, "--"), slices.ContainsFunc(commentSigns, begins):
			return nil, fmt.Errorf("word %d looks like a comment; begin a comment with #, or put double quotes around a name", i+1)
		case i >= 2 && i < len(line)-1 && slices.Contains(allRights, right):
			return nil, fmt.Errorf("word %d is a second right, %s; give each right a line, or write %q in double quotes if it is a key or a queue",
				i+1, right, w.text)
		}
		texts = append(texts, w.text)
	}
	return texts, nil
}

// grants has the rights of one caller.
type grants struct {
	methods     []string // these need no condition
	read, write []kv.Span
	queues      mq.Rights
}

// allRights has each right that grants.add takes.
var allRights = []string{"read", "write", "publish", "consume", "manage", "subscribe", "inspect", "backup", "all"}

// wholeRights has the methods of the rights without objects.
var wholeRights = map[string][]string{
	"all":     {"embed/*"},
	"inspect": {embed.MayInspect},
	"backup":  {embed.MayInspect, embed.MayBackUp, embed.MayReadKeys},
}

func (g *grants) add(right string, objects []string) error {
	if methods, ok := wholeRights[right]; ok {
		if len(objects) > 0 {
			return fmt.Errorf("the right %s takes no objects, but %q follows; give each right a line", right, objects[0])
		}
		g.methods = append(g.methods, methods...)
		return nil
	}
	g.methods = append(g.methods, embed.MayConnect)
	switch right {
	case "read":
		return addKeys(&g.read, objects)
	case "write":
		return addKeys(&g.write, objects)
	case "publish":
		return addPatterns(&g.queues.Publish, objects)
	case "consume":
		return addPatterns(&g.queues.Consume, objects)
	case "manage":
		return addPatterns(&g.queues.Manage, objects)
	case "subscribe":
		return addPatterns(&g.queues.Subscribe, objects)
	}
	// The word is a secret if the operator has swapped the two files.
	return errors.New("word 2 is no right; want one of " + strings.Join(allRights, ", "))
}

// addKeys demands a star behind a prefix. Otherwise a file that was cut within a word would give more keys.
func addKeys(spans *[]kv.Span, objects []string) error {
	if len(objects) == 0 {
		return errors.New("the right has no keys; want a key, a prefix such as config/*, or * for all keys")
	}
	for _, object := range objects {
		switch key, prefix := strings.CutSuffix(object, "*"); {
		case object == "", strings.Contains(key, "*"), strings.HasSuffix(object, "/"):
			return fmt.Errorf("%q is neither a key nor a prefix; a prefix has one star at its end, as in config/*", object)
		case prefix:
			*spans = append(*spans, kv.Prefix(key))
		default:
			*spans = append(*spans, kv.Key(key))
		}
	}
	return nil
}

func addPatterns(patterns *[]string, objects []string) error {
	const want = "want a name, a pattern such as order.*, or > for all names"
	if len(objects) == 0 {
		return errors.New("the right has no names; " + want)
	}
	for _, object := range objects {
		if err := topic.Check(object, true); err != nil {
			return fmt.Errorf("%q %w; %s", object, err, want)
		}
	}
	*patterns = append(*patterns, objects...)
	return nil
}

func (g *grants) rules(role string) []access.Rule {
	return append(embed.QueueRules(role, g.queues),
		access.Rule{Role: role, Methods: g.methods},
		access.Rule{Role: role, Methods: []string{embed.MayReadKeys}, If: withinSpans(g.read)},
		access.Rule{Role: role, Methods: []string{embed.MayWriteKeys}, If: withinSpans(g.write)})
}

func withinSpans(granted []kv.Span) access.Condition {
	return func(_ context.Context, _ access.Caller, request any) bool {
		wanted, ok := request.(kv.Span)
		return ok && slices.ContainsFunc(granted, func(s kv.Span) bool { return s.Covers(wanted) })
	}
}
