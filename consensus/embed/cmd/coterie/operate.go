package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/coterie-go/coterie/consensus/embed"
	"github.com/coterie-go/coterie/internal/dump"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/replication/backup"
)

// group is the name of the cluster in a backup.
const group = "coterie"

// remote is a cluster as the source, view and target of a backup. The node fixes the moment when Write begins.
type remote struct{ *client }

func (r remote) Freeze(context.Context) (backup.View, error) { return r, nil }
func (remote) Close() error                                  { return nil }

func (r remote) Write(_ context.Context, _ uint64, w io.Writer) (through uint64, err error) {
	r.patience(r.timeout + 3*time.Second)
	stream, err := r.open(http.MethodGet, "/v1/admin/backup", nil, func() io.Reader { return nil })
	if err != nil {
		return 0, err
	}
	defer func() { _ = stream.Close() }()
	// Another service, or a proxy that cuts the answer, must not pass for a backup.
	_, plain, err := dump.Untag(io.TeeReader(stream, w))
	if err == nil {
		_, err = dump.Read(plain, "consensus", func(_ dump.Header, frame *wire.Reader) { frame.Rest() })
	}
	if err != nil {
		return 0, fmt.Errorf("no whole backup has arrived from %s: %w; check -url and the node, and try again", r.urls[0], err)
	}
	return 0, nil
}

func (r remote) Restore(_ context.Context, from io.Reader, gap uint64) error {
	r.patience(0)
	r.urls = r.urls[:1] // the stream cannot begin again
	answer, err := r.open(http.MethodPost, "/v1/admin/restore", url.Values{"gap": {strconv.FormatUint(gap, 10)}}, func() io.Reader { return from })
	if err != nil {
		return err
	}
	return answer.Close()
}

func terminal(w io.Writer) bool {
	file, ok := w.(*os.File)
	if !ok {
		return false
	}
	info, err := file.Stat()
	return err == nil && info.Mode()&os.ModeCharDevice != 0
}

// openSet opens the folder of the argument. On a terminal the set shows its progress, until done clears the line.
func (c *client) openSet() (set *backup.Set, done func(), err error) {
	if set, err = backup.Open(c.words[0]); err != nil || !terminal(c.log) {
		return set, func() {}, err
	}
	var shown time.Time
	return set.WithProgress(func(p backup.Progress) {
		if time.Since(shown) > 100*time.Millisecond {
			shown = time.Now()
			_, _ = fmt.Fprintf(c.log, "\r\x1b[K%s: %.1f MiB", p.Stage, float64(p.Bytes)/(1<<20))
			if p.Total > 0 {
				_, _ = fmt.Fprintf(c.log, " (%d%%)", 100*p.Bytes/p.Total)
			}
		}
	}), func() { _, _ = fmt.Fprint(c.log, "\r\x1b[K") }, nil
}

func (c *client) showBackup(set *backup.Set, id backup.ID) error {
	info, err := set.Info(c.ctx, id)
	if err != nil {
		return err
	}
	answer, _ := json.Marshal(map[string]any{"id": id, "taken": info.Taken, "bytes": info.Bytes}) // these types have no errors
	return c.show(append(answer, '\n'))
}

func takeBackup(r *run) error {
	keep := r.flags.Uint("keep", 0, "afterwards delete all but so many backups; default keep all")
	c, err := r.connect()
	if err != nil {
		return err
	}
	set, done, err := c.openSet()
	if err != nil {
		return err
	}
	id, err := set.TakeFull(c.ctx, map[string]backup.Source{group: remote{c}})
	if err == nil {
		err = set.Verify(c.ctx, id)
	}
	if err == nil && *keep != 0 {
		err = set.Prune(c.ctx, int(*keep))
	}
	if done(); err != nil {
		return err
	}
	return c.showBackup(set, id)
}

func restore(r *run) error {
	id := r.flags.Uint64("id", 0, "the `number` of the backup; default the newest")
	c, err := r.connect()
	if err != nil {
		return err
	}
	if _, err := os.Stat(c.words[0]); err != nil { // Open would make the folder
		return fmt.Errorf("%w; name a folder of coterie backup", err)
	}
	set, done, err := c.openSet()
	var ids []backup.ID
	if err == nil {
		ids, err = set.List()
	}
	if err == nil && *id == 0 && len(ids) > 0 {
		*id = uint64(slices.Max(ids))
	}
	if err != nil || !slices.Contains(ids, backup.ID(*id)) {
		return errors.Join(err, fmt.Errorf("%s has the backups %v; name a folder of coterie backup, and one of them by -id", c.words[0], ids))
	}
	info, err := set.Info(c.ctx, backup.ID(*id))
	if err == nil { // it picks a node that answers
		_, err = c.read("/v1/kv", url.Values{"limit": {"1"}, "keys_only": {"true"}}, new(any))
	}
	if err == nil { // a program may have given its group another name
		err = set.Restore(c.ctx, backup.ID(*id), backup.Into{info.Groups[0]: remote{c}})
	}
	if done(); err != nil {
		return err
	}
	return c.showBackup(set, backup.ID(*id))
}

func recoverCluster(r *run) error {
	sure := r.flags.Bool("unsafe", false, "confirm that all other nodes are lost for good; writes that only they had are lost")
	c, err := r.connect()
	if err != nil {
		return err
	}
	if len(c.urls) > 1 || !*sure {
		return c.usage(errors.New("give one of the named nodes by -url, and confirm by -unsafe that the other nodes never come back"))
	}
	var o embed.Overview
	if _, err := c.read("/v1/admin/status", url.Values{}, &o); err != nil {
		return err
	}
	if !slices.Contains(c.words, string(o.ID)) {
		return c.usage(fmt.Errorf("-url leads to the node %s, which is not among %q", safe(o.ID), c.words))
	}
	c.timeout = max(c.timeout, time.Minute)
	return c.request("POST /v1/admin/recover", url.Values{"voters": {strings.Join(c.words, ",")}})
}
