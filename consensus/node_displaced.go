package consensus

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/medium"
	"github.com/coterie-go/coterie/internal/wholefile"
	"github.com/coterie-go/coterie/replication/sealed"
)

// A node is displaced if each address in its Config differs from the address in its log. Either the whole cluster has moved, or
// the node runs on a copy, as in a restore drill. A copy must not dial the addresses in its log. The originals would take it for
// a later start of its node. They would then take their own disks for older copies.
//
// So a displaced node dials only the addresses in its Config. That ends if a leader reaches it while no peer answers at those
// addresses. The cluster then knows the node at its current address, which it never does for a copy.
//
// The Config may also be only old, and then all nodes would wait for each other. A mark in the directory tells the two cases apart.
//
// The mutex of the address book guards a displacement. The argument peers of its methods holds the configured addresses of the other nodes.
type displacement struct {
	own, listen string                    // the addresses of this node in its Config
	configured  map[coterie.NodeID]string // with this node
	file        markFile
	found       placeMark // the mark of the last run

	start    time.Time                 // the time of the events that the replay causes
	logged   map[coterie.NodeID]string // the newest addresses in the log
	running  bool                      // the driver has started, and is not closed
	resumed  bool                      // former comes from the mark
	previous map[string]bool           // the addresses in the log at the start; nil unless the node is displaced
	withheld map[coterie.NodeID]string // the newest of them, for each member
	lasts    bool                      // a peer has answered, or the node is closed
	timer    *time.Timer               // ends the displacement; nil until a leader has reached the node
}

// responseTime is how long a running peer may need to answer, with the pauses between the attempts to connect.
const responseTime = 5 * time.Second

// begin takes the newest addresses of the replayed log, and reports whether the node becomes displaced. Later calls do nothing.
func (p *displacement) begin(now time.Time, self coterie.NodeID, peers, logged map[coterie.NodeID]string) (displaced bool) {
	// A second start would forget the withheld addresses. The mark would lack them, so a copy could dial an original; see wasDisplaced.
	if !p.start.IsZero() {
		return false
	}
	p.start = now
	p.withheld = map[coterie.NodeID]string{}
	p.logged = map[coterie.NodeID]string{}
	maps.Copy(p.logged, logged)
	switch {
	case p.wasDisplaced():
		p.previous = maps.Clone(p.found.Former)
		p.resumed = true
	case p.mayBeCopy(self, peers):
		p.previous = map[string]bool{}
	}
	return p.displaced()
}

// displaced reports whether the node withholds its logged addresses.
// After a wrong false, a copy would dial the originals; see mayBeCopy.
func (p *displacement) displaced() bool { return p.previous != nil }

// wasDisplaced reports whether the last run was displaced, under the same Config.
//
// Suppose that the copies have committed the new address of a, but not yet the address of b, and that a restarts.
// Its Config and its log agree on one address, so without the mark it would dial the original b.
func (p *displacement) wasDisplaced() bool {
	return p.found.describes(p.logged) && len(p.found.Former) > 0 && maps.Equal(p.configured, p.found.Configured)
}

// mayBeCopy reports whether nothing shows that this node is the member that its log describes.
//
// Suppose that a copy of a starts in a restore drill, and dials the original b. Then b would take it for a later start of a.
// From then on the original a would pass for an older copy, and would lose its vote. Writes that the copy acknowledges would
// lose their majority at the end of the drill.
func (p *displacement) mayBeCopy(self coterie.NodeID, peers map[coterie.NodeID]string) bool {
	if p.found.describes(p.logged) && p.found.permits(self, p.configured) {
		return false
	}
	return p.allDiffer(self, peers) && !listensAt(p.listen, p.logged[self])
}

// learn takes the members of an event. It reports whether the event shows that a leader has reached the displaced node.
func (p *displacement) learn(now time.Time, self coterie.NodeID, members map[coterie.NodeID]string) (reached bool) {
	// A copy replays the same events as its original. If they counted as a leader's, the copy could dial the originals; see mayBeCopy.
	if replayed := now.Equal(p.start); replayed {
		if p.displaced() && !p.resumed {
			for _, logged := range members {
				p.previous[logged] = logged != ""
			}
		}
		return false
	}
	maps.Copy(p.logged, members)
	if p.displaced() && members[self] != "" { // an event without this node may name only the leader
		p.dropRemoved(members)
	}
	return p.displaced()
}

// filter returns the logged address of a member, or "" if the node must not dial it.
//
// A former address may lead to an original; see mayBeCopy for the failure.
func (p *displacement) filter(id coterie.NodeID, logged string) string {
	if p.previous[logged] {
		p.withheld[id] = logged
		return ""
	}
	if logged != "" {
		delete(p.withheld, id)
	}
	return logged
}

// mayAwaitResponse reports whether the wait for a peer at the configured addresses has neither begun nor ended.
// After a response the node may be a copy among copies, so no timer must free the addresses of the originals; see mayBeCopy.
func (p *displacement) mayAwaitResponse() bool { return p.timer == nil && !p.lasts }

func (p *displacement) awaitResponse(timeout func()) { p.timer = time.AfterFunc(responseTime, timeout) }

// keep makes the current state last, and reports whether that is a change.
// If the timer still ended the displacement, a copy among copies would dial the originals; see mayBeCopy.
func (p *displacement) keep() (changed bool) {
	if p.timer != nil {
		p.timer.Stop()
	}
	changed = !p.lasts
	p.lasts = true
	return changed
}

func (p *displacement) end() { p.previous = nil }

func (p *displacement) setRunning(running bool) { p.running = running }

// saveMark saves the knowledge for the next start.
func (p *displacement) saveMark(self coterie.NodeID, peers map[coterie.NodeID]string) error {
	m := placeMark{Configured: p.configured, Logged: p.logged}
	// A mark with the new Config and without Former would let a copy pass for an original at its next start; see mayBeCopy.
	if p.displaced() && !p.lasts { // the node does not know yet whether it is a copy
		m = p.found
	} else if len(p.withheld) > 0 {
		m.Former = p.previous
	}
	// Before the start has succeeded, the directory may belong to another node. This mark would overwrite the mark of that node.
	if !p.running || m.Configured == nil || !p.needsMark(self, peers) {
		return nil
	}
	return p.file.save(m)
}

// needsMark reports whether the next start may depend on the mark; see wasDisplaced for the failure without it.
func (p *displacement) needsMark(self coterie.NodeID, peers map[coterie.NodeID]string) bool {
	switch {
	case len(peers) == 0:
		return false
	case p.file.dir != "", p.found.Configured != nil:
		return true
	}
	// The Snapshots of the caller get a further file only if the listener does not tell a copy from its original.
	return p.listen == "" || p.displaced() || p.allDiffer(self, peers)
}

// dropRemoved frees the addresses of the nodes that are no longer members. The operator may add a new node there.
//
// The address of a member must stay withheld, because its original may run there; see mayBeCopy.
func (p *displacement) dropRemoved(members map[coterie.NodeID]string) {
	for id, address := range p.withheld {
		if _, member := members[id]; !member {
			delete(p.withheld, id)
			delete(p.previous, address)
		}
	}
}

// allDiffer reports whether the Config and the log agree on no address.
// See mayBeCopy for the failure if a copy goes unnoticed.
func (p *displacement) allDiffer(self coterie.NodeID, peers map[coterie.NodeID]string) bool {
	for id, address := range peers {
		if p.logged[id] == address {
			return false
		}
	}
	own := p.logged[self]
	listensAmongPeers := p.listen != "" && len(peers) > 0
	placed := p.own != "" || listensAmongPeers // the Config says where the cluster is
	return own != "" && placed && own != p.own
}

// listensAt reports whether a listener gets the connections to an address.
//
// A wrong true would let a copy pass for its original; see displacement.mayBeCopy.
func listensAt(listen, address string) bool {
	ownHost, ownPort, err := net.SplitHostPort(listen)
	host, port, _ := net.SplitHostPort(address)
	if err != nil || port != ownPort {
		return false
	}
	if host == ownHost {
		return true
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	found, _ := net.DefaultResolver.LookupIP(ctx, "ip", host) // in doubt the node is displaced
	if ownHost != "" && !net.ParseIP(ownHost).IsUnspecified() {
		own, _ := net.DefaultResolver.LookupIP(ctx, "ip", ownHost)
		return slices.ContainsFunc(own, func(ip net.IP) bool { return slices.ContainsFunc(found, ip.Equal) })
	}
	local, _ := net.InterfaceAddrs()
	return slices.ContainsFunc(local, func(a net.Addr) bool {
		network, ok := a.(*net.IPNet)
		return ok && slices.ContainsFunc(found, network.IP.Equal)
	})
}

// placeMark tells the next start where a directory has last run; see displacement. The zero value is no mark.
type placeMark struct {
	Configured map[coterie.NodeID]string
	Logged     map[coterie.NodeID]string
	Former     map[string]bool // the addresses that the node must not dial; empty unless it was displaced
}

// describes reports whether the mark belongs to a log. A restore may have replaced the log, and left the mark.
//
// The mark of another log could permit the Config of a copy; see displacement.mayBeCopy for the failure.
func (m *placeMark) describes(logged map[coterie.NodeID]string) bool {
	for id, address := range m.Logged {
		if logged[id] == address {
			return true
		}
	}
	return false
}

// permits reports whether the node has worked in its cluster under a Config. A copy would have another address of its own there.
//
// The mark of a displaced run permits nothing. Otherwise a copy would dial the originals after a restart; see displacement.mayBeCopy.
func (m *placeMark) permits(self coterie.NodeID, configured map[coterie.NodeID]string) bool {
	if len(m.Former) > 0 {
		return false
	}
	sameNode := configured[self] != "" && configured[self] == m.Configured[self]
	return sameNode || maps.Equal(configured, m.Configured)
}

// The file of a mark is: format | JSON.
const (
	markName   = "placed"
	markFormat = 1
)

// markFile keeps the mark in the node's directory, or else among its snapshots.
type markFile struct {
	dir     string
	files   coterie.Snapshots
	journal coterie.Journal // if it has moved, dir may belong to a copy
	content []byte          // as it was last read or written
}

// openMark takes a damaged mark for a mark that permits nothing. A failed read is an error, because save would replace the mark.
// It must look where save writes. A copy that missed its mark could dial an original; see displacement.wasDisplaced.
func openMark(dir string, files coterie.Snapshots) (f markFile, m placeMark, err error) {
	var content []byte
	f.files = files
	if _, err = os.Stat(dir); err == nil {
		content, err = os.ReadFile(filepath.Join(dir, markName))
		f.dir = dir
		f.content = content
	} else {
		content, err = readMark(files) // the start of the driver removes this file, so the next save must write it again
	}
	_, sealedWrongly := errors.AsType[*sealed.Error](err) // that is damage, or a wrong key, which Start reports
	if err != nil && !sealedWrongly && !errors.Is(err, fs.ErrNotExist) {
		return f, m, fmt.Errorf("consensus: the file %q cannot be read: %w; check the disk and the permissions", markName, err)
	}
	if content == nil {
		return f, placeMark{}, nil
	}
	// A misread mark could lack Former, and a directory without a mark passes for release 3.
	// In both cases a copy could dial its original; see displacement.mayBeCopy.
	if len(content) == 0 || content[0] != markFormat || json.Unmarshal(content[1:], &m) != nil {
		return f, placeMark{Configured: map[coterie.NodeID]string{}}, nil
	}
	return f, m, nil
}

// readMark returns the content of the mark among the snapshots, or nil.
func readMark(files coterie.Snapshots) ([]byte, error) {
	names, err := files.Names()
	if err != nil || !slices.Contains(names, markName) {
		return nil, err
	}
	file, err := files.Open(markName)
	if err != nil {
		return nil, err
	}
	content, err := io.ReadAll(file)
	_ = file.Close() // read only: nothing is lost
	return content, err
}

// save writes a changed mark where openMark looks. With a stale mark, a copy could dial an original; see displacement.wasDisplaced.
func (f *markFile) save(m placeMark) error {
	text, _ := json.Marshal(m) // these types have no errors
	content := append([]byte{markFormat}, text...)
	if bytes.Equal(content, f.content) {
		return nil
	}
	if err := f.write(content); err != nil {
		return err
	}
	f.content = content
	return nil
}

func (f *markFile) write(content []byte) error {
	if err := medium.CheckPlace(f.journal); err != nil {
		return err
	}
	if f.dir != "" {
		mode := fs.FileMode(0o600)
		if log, err := os.Stat(filepath.Join(f.dir, "log")); err == nil { // a backup agent that reads the log must read the mark too
			mode = log.Mode() & 0o644
		}
		return wholefile.Write(filepath.Join(f.dir, markName), content, mode, os.Rename)
	}
	file, err := f.files.Create(markName)
	if err != nil {
		return err
	}
	_, err = file.Write(content)
	return errors.Join(err, file.Close())
}
