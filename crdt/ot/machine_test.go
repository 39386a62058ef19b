package ot

import (
	"bytes"
	"context"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/consensustest"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

var _ interface {
	consensus.Checker
	consensus.Kinded
	consensus.Restorable
} = (*Server)(nil)

var (
	commands = [][]byte{
		must(encode(Edit{ID: "a", Rev: 0, Op: Insert(0, "hello 😭")})),
		must(encode(Edit{ID: "b", Rev: 1, Op: parse(`[1,{"d":"el"},"<",2,{"d":1}]`)})),
		must(encode(Edit{ID: "c", Rev: 1, Op: Insert(7, "!")})),
		must(encode(Edit{ID: "c", Rev: 1, Op: Insert(7, "!")})),
		must(encode(Edit{ID: "d", Rev: 9, Op: Op{}})),
		nil, {format, '{'}, {upgradedFormat + 1},
		[]byte(upgradeCommand),
		must(encode(Edit{ID: "e", Rev: 3, Op: Insert(0, "e")})),
		must(encode(Edit{ID: "f", Rev: 3, Op: Insert(0, "f"), BaseSum: 7})),
	}
	queries = [][]byte{must(encode(nil)), must(encode(1))}
)

func TestServerCanBeReplicated(t *testing.T) {
	consensustest.Check(t, consensustest.Config{New: func() coterie.StateMachine { return new(Server) }, Commands: commands, Queries: queries})
}

func TestFormatsArePinned(t *testing.T) {
	var s, restored Server
	var lines [][]byte
	for _, c := range commands[:4] {
		lines = append(lines, c, s.Apply(coterie.Entry{Command: c}))
	}
	for _, q := range queries {
		lines = append(lines, q, must(s.Query(q)))
	}
	for _, err := range []error{ErrInvalid, ErrBehind, coterie.ErrUnknownOutcome, coterie.ErrTooLarge, coterie.ErrOverloaded} {
		lines = append(lines, response{}.with(err))
	}
	testkit.EqualGolden(t, "messages-1.golden", bytes.Join(lines, []byte("\n")))
	stored := testkit.ReadGolden(t, "snapshot-1.golden", snapshot(&s))
	require.NoError(t, write(&restored, Insert(0, "x")).Restore(bytes.NewReader(stored)))
	require.Equal(t, stored, snapshot(&s))
	require.Equal(t, Doc{3, "h<lo😭!"}, restored.Doc())
	require.Equal(t, Metrics{3, 9, 3, 401}, restored.Metrics(), "replicas of all versions must count the history alike")
}

func TestNewerAndDamagedDataIsRejected(t *testing.T) {
	s, newer := write(new(Server), Insert(0, "a")), []byte{upgradedFormat + 1}
	for _, err := range []error{s.CheckCommand(newer), second(s.Query(newer)), s.Restore(bytes.NewReader(newer))} {
		require.ErrorAs(t, err, new(*coterie.FormatError))
	}
	require.ErrorIs(t, s.CheckCommand(append([]byte{0}, commands[0][1:]...)), ErrInvalid)
	for _, in := range []string{
		``, `{}`, `{"rev":2,"edits":[{"id":"a","rev":0,"op":[]}]}`, `{"edits":[{"id":"a","rev":18446744073709551615,"op":[]}]}`,
		`{"rev":2,"edits":[{"id":"a","rev":1,"op":[]},{"id":"b","rev":1,"op":[]}]}`,
		"{\"text\":\"\xff\",\"edits\":[]}", `{"edits":[],"text":"` + strings.Repeat("x", MaxTextBytes+1) + `"}`,
	} {
		require.ErrorIs(t, s.Restore(strings.NewReader("\x01"+in)), ErrInvalid)
	}
	require.Equal(t, Doc{1, "a"}, s.Doc())
}

func TestRestoredBackupReusesNoRevision(t *testing.T) {
	s := new(Server)
	require.True(t, s.Empty())
	require.False(t, write(s, Insert(0, "a")).Empty())
	s.Restored(time.Time{}, 100)
	require.Equal(t, Doc{101, "a"}, restart(s).Doc())
	require.ErrorIs(t, second(s.Since(100)), ErrBehind)
}

func TestClientsConvergeAndRetriesApplyOnceWhileTheLeaderIsKilled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, network, ids := t.Context(), transport.NewNetwork(transport.NetworkConfig{}), []coterie.NodeID{"a", "b", "c"}
		nodes, servers := map[coterie.NodeID]*raft.Node{}, map[coterie.NodeID]*Server{}
		for _, id := range ids {
			link := network.Join(id)
			defer link.Close()
			servers[id] = new(Server)
			nodes[id] = must(raft.Start(raft.Config{
				ID: id, Voters: map[coterie.NodeID]string{"a": "", "b": "", "c": ""}, Transport: link, StateMachine: servers[id],
				Journal: new(host.MemoryJournal), Snapshots: new(host.MemorySnapshots),
			}))
			defer nodes[id].Close()
		}
		// retry tries the nodes in turn, as a client does, and returns the node that has answered.
		retry := func(f func(context.Context, *raft.Node) error) *raft.Node {
			for i := range 1000 {
				ctx, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
				defer cancel()
				if node := nodes[ids[i%3]]; f(ctx, node) == nil {
					return node
				} else if i%3 == 2 {
					<-ctx.Done()
				}
			}
			panic("no node answers")
		}
		receive := func(c *Client) *raft.Node {
			return retry(func(ctx context.Context, n *raft.Node) error {
				edits, err := Fetch(ctx, n, c.Rev())
				must(c.Receive(edits...))
				return err
			})
		}
		const each = 20
		var typing sync.WaitGroup
		var killed coterie.NodeID
		clients := []*Client{{}, {}, {}}
		for i, c := range clients {
			typing.Go(func() {
				for k := range each {
					must(0, c.Edit(Insert(rand.IntN(len([]rune(c.Text()))+1), string('😀'+rune(i*each+k)))))
					e, _ := c.Outgoing()
					var revs [2]uint64
					for try := range revs { // the first response is lost
						node := retry(func(ctx context.Context, n *raft.Node) (err error) { revs[try], err = Propose(ctx, n, e); return err })
						if i == 0 && k == each/2 && try == 0 {
							killed = node.Status().Leader
							for _, id := range ids {
								network.Cut(killed, id) // so that Close cannot hand the leadership over
							}
							nodes[killed].Close()
						}
					}
					if revs[0] != revs[1] {
						t.Errorf("one edit has the revisions %v", revs)
					}
					receive(c)
				}
			})
		}
		typing.Wait()
		node := receive(clients[0])
		doc := must(Load(ctx, node))
		require.EqualValues(t, 3*each, doc.Rev)
		for k := range 3 * each {
			require.Equal(t, 1, strings.Count(doc.Text, string('😀'+rune(k))))
		}
		for _, c := range clients {
			receive(c)
			require.Equal(t, doc.Text, c.Text())
		}
		delete(servers, killed)
		for _, s := range servers {
			must(s.Wait(ctx, doc.Rev-1))
			require.Equal(t, doc, s.Doc())
		}
		leader := nodes[node.Status().Leader]
		for _, err := range []error{
			second(Fetch(ctx, leader, 99)), second(Propose(ctx, leader, Edit{ID: "x", Rev: 0, Op: Delete(0, 1)})),
			second(Propose(ctx, leader, Edit{ID: "x", Rev: 0, Op: Delete(-1, 1)})), second(Propose(ctx, leader, Edit{})),
		} {
			require.ErrorIs(t, err, ErrInvalid)
			require.NotErrorIs(t, err, ErrBehind)
			require.ErrorContains(t, err, "ot: invalid input")
		}
	})
}

func FuzzDecoders(f *testing.F) {
	for _, b := range append(append([][]byte{[]byte(`[1,"\ud83d\ude2d",{"d":"a"}]`), snapshot(write(new(Server), Insert(0, "a")))}, commands...), queries...) {
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		s := write(new(Server), Insert(0, "hello 😭"), Delete(1, 2))
		var op Op
		if op.UnmarshalJSON(b) == nil {
			require.Equal(t, op, parse(string(must(op.MarshalJSON()))))
			s.Submit(Edit{ID: "x", Rev: 1, Op: op})
		}
		before := snapshot(s)
		s.Query(b)
		var a response
		require.NoError(t, decode(s.Apply(coterie.Entry{Command: b}), "answer", &a))
		if s.Restore(bytes.NewReader(b)) != nil && a.Err != nil {
			require.Equal(t, before, snapshot(s))
		}
		require.Equal(t, snapshot(s), snapshot(restart(s)))
	})
}
