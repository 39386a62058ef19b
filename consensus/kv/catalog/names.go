package catalog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/kv/internal/follow"
	"github.com/coterie-go/coterie/membership/registry"
)

const (
	maxChain = 8
	maxLinks = 4096
)

// Errors of names. They come wrapped: test with errors.Is.
var (
	// ErrChain is returned if a name leads into a loop, or through more than 8 aliases and delegations.
	ErrChain = errors.New("catalog: loop or chain of more than 8 aliases and delegations")
	// ErrUnknownCluster is returned for a name that is delegated to an unknown cluster. Add it to Config.Clusters.
	ErrUnknownCluster = errors.New("catalog: cluster is missing from Config.Clusters")
)

// Alias makes a name stand for a target name. An empty target deletes the alias. Watches of the name move to the target,
// and the name's own instances are hidden meanwhile. Alias rejects a change that causes ErrChain within this cluster.
func (c *Catalog) Alias(ctx context.Context, name, target string) error {
	return c.link(ctx, aliasKey, name, target)
}

// Delegate hands a name and all names below it to a cluster of Config.Clusters. The names stay the same there. An empty
// cluster deletes the delegation. An alias goes before a delegation, and a longer subtree before a shorter one.
func (c *Catalog) Delegate(ctx context.Context, subtree, cluster string) error {
	if cluster != "" && c.cfg.Clusters[cluster] == nil {
		return fmt.Errorf("%w: %.80q", ErrUnknownCluster, cluster)
	}
	return c.link(ctx, delegateKey, subtree, cluster)
}

func (c *Catalog) link(ctx context.Context, kind, name, target string) error {
	if err := cmp.Or(registry.CheckName(name), registry.CheckName(cmp.Or(target, name))); err != nil {
		return err
	}
	defer c.forgetViewsOf(place{})
	guard := c.cfg.Prefix + linksKey
	for {
		l, err := c.loadLinks(ctx)
		if err != nil {
			return err
		}
		var change kv.Op = kv.Delete{Span: kv.Key(guard + kind + name)}
		if target != "" {
			change, l.targets[kind+name] = kv.Put{Key: guard + kind + name, Value: encodeLink(target)}, target
			if err := l.validate(); err != nil {
				return err
			}
		}
		// Two changes that are each valid could form a loop together.
		unchanged := kv.Compare{Key: guard, Field: kv.FieldMod, Is: kv.Less, Number: l.Revision + 1}
		result, err := c.cfg.Client.Txn(ctx, kv.Txn{If: []kv.Compare{unchanged}, Then: []kv.Op{change, kv.Put{Key: guard}}})
		if err != nil || result.Succeeded {
			return err
		}
	}
}

// links has the aliases and delegations of one cluster at one revision.
type links struct {
	follow.Copy
	targets map[string]string // by the key after linksKey
}

func (c *Catalog) loadLinks(ctx context.Context) (links, error) {
	span := kv.Prefix(c.cfg.Prefix + linksKey)
	all, err := follow.Load(ctx, c.cfg.Client, span)
	if err != nil {
		return links{}, fmt.Errorf("catalog: %w", err)
	}
	l := links{all, make(map[string]string)}
	for _, stored := range all.Keys {
		if stored.Key == span.From {
			continue
		}
		target, err := bodyOf(stored.Value)
		if err = cmp.Or(err, registry.CheckName(string(target))); err != nil {
			c.registrar.Skipped(stored.Key, err)
			continue
		}
		l.targets[stored.Key[len(span.From):]] = string(target)
	}
	return l, nil
}

func (l links) validate() error {
	if len(l.targets) > maxLinks {
		return fmt.Errorf("catalog: more than %d aliases and delegations: %w", maxLinks, coterie.ErrTooLarge)
	}
	for key := range l.targets {
		if name, ok := strings.CutPrefix(key, aliasKey); ok {
			if _, _, steps := l.walk(name); steps > maxChain {
				return fmt.Errorf("%w: from %q", ErrChain, name)
			}
		}
	}
	return nil
}

// walk follows the aliases of a name, and then one delegation. The cluster is empty if the name belongs here.
func (l links) walk(name string) (target, cluster string, steps int) {
	for ; steps <= maxChain && l.targets[aliasKey+name] != ""; steps++ {
		name = l.targets[aliasKey+name]
	}
	for end := len(name); end > 0; end = strings.LastIndexByte(name[:end], '/') {
		if cluster := l.targets[delegateKey+name[:end]]; cluster != "" {
			return name, cluster, steps + 1
		}
	}
	return name, "", steps
}

// place is the cluster and the name under which the instances of a service are stored.
type place struct {
	catalog *Catalog
	service string
}

func (p place) client() *kv.Client { return p.catalog.cfg.Client }

func (p place) key(id string) string {
	return p.catalog.cfg.Prefix + instancesKey + p.service + "\x00" + id
}

func (p place) removedKey(id string) string {
	return p.catalog.cfg.Prefix + removedKey + p.service + "\x00" + id
}

func (p place) originKey(id string) string {
	return p.catalog.cfg.Prefix + originKey + p.service + "\x00" + id
}

func (p place) identityKey() string { return p.catalog.cfg.Prefix + identityKey }

// resolve returns the place of a name, and the links of each cluster on the way.
func (c *Catalog) resolve(ctx context.Context, name string) (at place, path []links, err error) {
	at = place{c, name}
	for total := 0; ; {
		l, err := at.catalog.loadLinks(ctx)
		if err != nil {
			return place{}, nil, err
		}
		path = append(path, l)
		target, cluster, steps := l.walk(at.service)
		next := cmp.Or(at.catalog.cfg.Clusters[cluster], c.cfg.Clusters[cluster])
		switch total += steps; {
		case total > maxChain:
			return place{}, nil, fmt.Errorf("%w: from %q", ErrChain, name)
		case cluster == "":
			return place{at.catalog, target}, path, nil
		case next == nil:
			return place{}, nil, fmt.Errorf("%w: %q, for %q", ErrUnknownCluster, cluster, name)
		}
		at = place{next, target}
	}
}
