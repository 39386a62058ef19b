package main

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/coterie-go/coterie/consensus/embed"
	"github.com/coterie-go/coterie/replication/backup"
)

// openSet opens the directory of the argument. On a terminal the set shows its progress, until done clears the line.
func (c *client) openSet() (set *backup.Set, done func(), err error) {
	if set, err = backup.Open(c.words[0]); err != nil || !terminal(c.log) {
		return set, func() {}, err
	}
	var shown time.Time
	screen := unescaped(c.log)
	return set.WithProgress(func(p backup.Progress) {
		if time.Since(shown) > 100*time.Millisecond {
			shown = time.Now()
			_, _ = fmt.Fprintf(screen, "\r\x1b[K%s: %.1f MiB", p.Stage, float64(p.Bytes)/(1<<20))
			if p.Total > 0 {
				_, _ = fmt.Fprintf(screen, " (%d%%)", 100*p.Bytes/p.Total)
			}
		}
	}), func() { _, _ = fmt.Fprint(screen, "\r\x1b[K") }, nil
}

func (c *client) showBackup(set *backup.Set, id backup.ID) error {
	info, err := set.Info(c.ctx, id)
	if err != nil {
		return err
	}
	return c.showFields(map[string]any{"id": id, "taken": info.Taken, "bytes": info.Bytes})
}

func listBackups(r *run) error {
	c, err := r.offline()
	if err != nil {
		return err
	}
	set, _, ids, err := c.openExisting()
	if err != nil {
		return err
	}
	list := []any{}
	for _, id := range ids {
		info, damage := set.Info(c.ctx, id)
		var origin uint64
		if len(info.Groups) > 0 {
			origin, _, damage = set.Origin(c.ctx, id, info.Groups[0])
		}
		if err = errors.Join(err, damage); damage == nil {
			list = append(list, map[string]any{"id": id, "taken": info.Taken, "bytes": info.Bytes, "origin": fmt.Sprintf("%016x", origin)})
		}
	}
	return errors.Join(c.showFields(map[string]any{"backups": list}), err)
}

// openExisting is openSet for a command that must not make the directory.
func (c *client) openExisting() (set *backup.Set, done func(), ids []backup.ID, err error) {
	if _, err := os.Stat(c.words[0]); err != nil {
		return nil, nil, nil, fmt.Errorf("%w; name a directory of coterie backup", err)
	}
	if set, done, err = c.openSet(); err == nil {
		ids, err = set.List()
	}
	return set, done, ids, err
}

func compact(r *run) error {
	keep := r.flags.Bool("keep-history", false, "keep the old revisions, which watches and reads may still need")
	c, err := r.connect()
	if err != nil {
		return err
	}
	var response []byte
	query := url.Values{"keep_history": {strconv.FormatBool(*keep)}, "timeout": {max(c.timeout, 5*time.Minute).String()}}
	if _, err := c.do(request{method: http.MethodPost, path: "/v1/admin/compact", query: query, whole: &response}); err != nil {
		return err
	}
	return c.show(response)
}

func takeBackup(r *run) error {
	keep := r.flags.Uint("keep", 0, "afterwards delete all but so many backups; default keep all")
	newCluster := r.flags.Bool("new-cluster", false, "accept another cluster than that of the newest backup; -keep then deletes the previous backups too")
	c, err := r.connect()
	if err != nil {
		return err
	}
	set, done, err := c.openSet()
	if err != nil {
		return err
	}
	cluster := &remote{client: c}
	if !*newCluster {
		if cluster.earlier, err = readLineage(c.ctx, set, c.words[0]); err != nil {
			return err
		}
	}
	id, err := set.TakeFull(c.ctx, map[string]backup.Source{group: cluster})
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
	gap := r.flags.Uint64("gap", 0, "revisions and tokens continue by this `number` above the backup; default a billion, and a million for each second since")
	c, err := r.connect()
	if err != nil {
		return err
	}
	set, done, ids, err := c.openExisting()
	if err != nil {
		return err
	}
	if *id == 0 && len(ids) > 0 {
		*id = uint64(slices.Max(ids))
	}
	if !slices.Contains(ids, backup.ID(*id)) {
		return fmt.Errorf("%s has the backups %v; name a directory of coterie backup, and one of them by -id", c.words[0], ids)
	}
	cluster := &remote{client: c}
	info, err := set.Info(c.ctx, backup.ID(*id))
	if err == nil { // it picks a node that answers
		_, err = c.read("/v1/kv", url.Values{"limit": {"1"}, "keys_only": {"true"}}, new(any))
	}
	if err == nil { // a program may have given its group another name
		err = set.RestoreWithGap(c.ctx, backup.ID(*id), backup.Into{info.Groups[0]: cluster}, *gap)
	}
	if done(); err != nil {
		return err
	}
	cluster.noteRestore(c.words[0])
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
	if _, err := c.read(statusPath, url.Values{}, &o); err != nil {
		return err
	}
	if !slices.Contains(c.words, string(o.ID)) {
		return c.usage(fmt.Errorf("-url leads to the node %s, which is not among %q", safe(o.ID), c.words))
	}
	c.timeout = max(c.timeout, time.Minute)
	return c.request("POST /v1/admin/recover", url.Values{"voters": {strings.Join(c.words, ",")}})
}
