package main

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"runtime"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/coterie-go/coterie/consensus/embed"
	"github.com/coterie-go/coterie/internal/backoff"
)

// show prints a response: as it is for -json, and else one field on each line.
func (c *client) show(response []byte) (err error) {
	in := json.NewDecoder(bytes.NewReader(response))
	in.UseNumber()
	var fields map[string]any
	if err := in.Decode(&fields); err != nil {
		return fmt.Errorf("the response is not from coterie: %w; check -url", err)
	}
	if !c.json {
		response = []byte(cmp.Or(outline("", fields), "done\n"))
	}
	_, err = c.out.Write(response)
	return err
}

func outline(indent string, fields map[string]any) (text string) {
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		text += indent + safe(name) + ":"
		switch v := fields[name].(type) {
		case map[string]any:
			text += "\n" + outline(indent+"  ", v)
		case []any:
			lines := []string{"\n"}
			for _, element := range v {
				if inner, ok := element.(map[string]any); ok {
					lines = append(lines, indent+"-"+outline(indent+"  ", inner)[len(indent)+1:])
				} else {
					lines = append(lines, indent+"- "+safe(element)+"\n")
				}
			}
			text += strings.Join(lines, "")
		default:
			text += " " + safe(v) + "\n"
		}
	}
	return text
}

// safe quotes a text that a terminal could take for a command, or a reader for two fields.
func safe(v any) string {
	text := fmt.Sprint(v)
	if !utf8.ValidString(text) || strings.ContainsFunc(text, func(r rune) bool { return !unicode.IsPrint(r) }) {
		return strconv.Quote(text)
	}
	return text
}

func status(r *run) error {
	c, err := r.connect()
	if err != nil {
		return err
	}
	var o embed.Overview
	raw, err := c.read(statusPath, url.Values{}, &o)
	if err != nil {
		return err
	}
	out := tabwriter.NewWriter(c.out, 0, 0, 2, ' ', 0)
	if c.json {
		_, err = c.out.Write(raw)
	} else {
		_, _ = fmt.Fprintln(out, "MEMBER\tADDRESS\tROLE\tAPPLIED\tLAG\tSTATE")
		for _, m := range o.Members {
			_, _ = fmt.Fprintf(out, "%s\t%s\t%s\t%d\t%d\t%s\n", safe(m.ID), safe(cmp.Or(m.Address, "-")), safe(m.Role), m.Applied, m.Lag, safe(cmp.Or(m.Problem, "ready")))
		}
	}
	if !c.json && c.name == "status" {
		_, _ = fmt.Fprintf(out, "\ncluster\t%s, term %d, as %s sees it\n", safe(cmp.Or(o.Cluster, "none")), o.Term, safe(o.ID))
		_, _ = fmt.Fprintf(out, "keys\t%v; %d keys at revision %d\nqueues\t%v; %d queues\n", o.KV, o.Keys, o.Revision, o.Queues, len(o.Depths))
		// A new column of the table would move the fields that scripts read.
		for _, m := range o.Members {
			_, _ = fmt.Fprintf(out, "version\t%s: %s\n", safe(m.ID), safe(cmp.Or(m.Version, "unknown")))
		}
		for _, warning := range o.Warnings {
			_, _ = fmt.Fprintf(out, "warning\t%s\n", safe(warning))
		}
	}
	if o.Problem != "" {
		err = errors.New(o.Problem)
	}
	return errors.Join(out.Flush(), err)
}

// health fails for any trouble. The command status fails only if the asked node cannot serve.
func health(r *run) error {
	c, err := r.connect()
	if err != nil {
		return err
	}
	var o embed.Overview
	if _, err := c.read(statusPath, url.Values{}, &o); err != nil {
		return err
	}
	trouble := append([]string{}, o.Warnings...)
	if o.Problem != "" || len(o.Members) == 0 {
		trouble = append(trouble, cmp.Or(o.Problem, "the response names no member; check -url"))
	}
	if err := c.showFields(map[string]any{"healthy": len(trouble) == 0, "warnings": trouble}); err != nil || len(trouble) == 0 {
		return err
	}
	return errors.New("the cluster is degraded")
}

func version(r *run) error {
	c, err := r.offline()
	if err != nil {
		return err
	}
	name := "unknown"
	if build, ok := debug.ReadBuildInfo(); ok {
		name = cmp.Or(build.Main.Version, name)
	}
	return c.showFields(map[string]any{"version": name, "go": runtime.Version(), "system": runtime.GOOS + "/" + runtime.GOARCH})
}

// offline is connect for a command that asks no node.
func (r *run) offline() (*client, error) {
	c := &client{run: r}
	r.flags.BoolVar(&c.json, "json", false, "print JSON, for scripts")
	return c, r.parse()
}

func (c *client) showFields(fields map[string]any) error {
	response, err := json.Marshal(fields)
	if err != nil {
		return err
	}
	return c.show(append(response, '\n'))
}

// selectKeys connects, and returns the query for the argument: one key, or a prefix.
func (r *run) selectKeys() (*client, url.Values, error) {
	prefix := r.flags.Bool("prefix", false, "take all keys that begin with KEY")
	c, err := r.connect()
	if err != nil {
		return nil, nil, err
	}
	if *prefix {
		return c, url.Values{"prefix": {c.words[0]}}, nil
	}
	return c, url.Values{"key": {c.words[0]}}, nil
}

func del(r *run) error {
	c, query, err := r.selectKeys()
	if err != nil {
		return err
	}
	if query.Has("key") {
		return c.request("DELETE /v1/kv/{}", url.Values{})
	}
	return c.request("DELETE /v1/kv", query)
}

// text is a key or a value in the JSON of a node.
type text string

func (t *text) UnmarshalJSON(b []byte) error {
	var coded struct{ Base64 []byte }
	if json.Unmarshal(b, (*string)(t)) == nil {
		return nil
	}
	err := json.Unmarshal(b, &coded)
	*t = text(coded.Base64)
	return err
}

type pair struct{ Key, Value text }

// get prints one value as it is. It prints a range page by page, all of one revision: with -json one object for each key.
func get(r *run) error {
	c, query, err := r.selectKeys()
	if err != nil {
		return err
	}
	out := bufio.NewWriter(c.out)
	for {
		var page struct {
			KVs      []json.RawMessage
			Next     text
			Revision uint64
		}
		if _, err := c.read("/v1/kv", query, &page); err != nil {
			return errors.Join(err, out.Flush())
		}
		if len(page.KVs) == 0 && query.Has("key") {
			return exitError{exitMissing, fmt.Errorf("no such key: %q; -prefix lists the keys that begin so", c.words[0])}
		}
		for _, raw := range page.KVs {
			var p pair
			switch _ = json.Unmarshal(raw, &p); {
			case c.json:
				_, _ = fmt.Fprintf(out, "%s\n", raw)
			case query.Has("prefix"):
				_, _ = fmt.Fprintf(out, "%s\t%s\n", safe(p.Key), safe(p.Value))
			case terminal(c.out):
				_, _ = fmt.Fprintln(out, safe(p.Value))
			default:
				_, _ = fmt.Fprint(out, p.Value)
			}
		}
		if page.Next == "" {
			return out.Flush()
		}
		query.Set("from", string(page.Next))
		query.Set("revision", strconv.FormatUint(page.Revision, 10))
	}
}

// progressTime is the longest silence of a watch.
const progressTime = 10 * time.Second

// watch goes on at the next node when its node fails, and misses no change.
func watch(r *run) error {
	revision := r.flags.String("revision", "0", "the first `revision`; default the next change")
	c, query, err := r.selectKeys()
	if err != nil {
		return err
	}
	for heard := (time.Time{}); c.ctx.Err() == nil; _ = backoff.Sleep(c.ctx, 200*time.Millisecond) {
		query.Set("revision", *revision)
		stream, err := c.do(request{method: http.MethodGet, path: "/v1/watch", query: query})
		if err == nil {
			err, heard = c.follow(stream, revision), time.Now()
			stream.Close()
			c.nextNode()
		} else if time.Since(heard) < c.timeout {
			continue
		}
		if err != nil && c.ctx.Err() == nil {
			return fmt.Errorf("%w (the watch stands at -revision %s)", err, *revision)
		}
	}
	return nil
}

// follow prints the events of one stream. It returns nil if another stream can go on.
func (c *client) follow(stream *stream, resume *string) (err error) {
	for in := json.NewDecoder(stream); err == nil; {
		var raw json.RawMessage
		var e struct {
			fault
			Type, Resume string
			KV           pair
		}
		if in.Decode(&raw) != nil || json.Unmarshal(raw, &e) != nil || e.Code == "unavailable" {
			return nil //nolint:nilerr // the stream has broken
		}
		if strings.Count(e.Resume, ".") > 1 { // such a node reports its progress; behind a proxy the probes may reach another node
			stream.silence = progressTime + c.timeout
		}
		switch *resume = cmp.Or(e.Resume, *resume); {
		case e.Type == "error":
			err = e.err()
		case e.Type != "put" && e.Type != "delete":
		case c.json:
			_, err = fmt.Fprintf(c.out, "%s\n", raw)
		default:
			_, err = fmt.Fprintf(c.out, "%s\t%s\t%s\t%s\n", e.Resume, e.Type, safe(e.KV.Key), safe(e.KV.Value))
		}
	}
	return err
}
