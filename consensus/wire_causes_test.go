package consensus

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/crdt"
	"github.com/coterie-go/coterie/crdt/text"
	"github.com/coterie-go/coterie/internal/errkind"
	"github.com/coterie-go/coterie/quorum"
	"github.com/coterie-go/coterie/transport/rpc"
)

// arrivals returns a replica's error as it arrives by HTTP, by rpc, and by rpc through a second Client.
func arrivals(t *testing.T, sent error) (errs []error) {
	dial := func(addr string) *Client {
		return mustDial(t, ClientConfig{Addrs: map[coterie.NodeID]string{"a": addr}})
	}
	byHTTP, _ := serve(t, Handler(scripted{sent}))
	byRPC, _ := serveRPC(t, scripted{sent}, rpc.ServerConfig{}, nil)
	relayed, _ := serveRPC(t, dial(byRPC), rpc.ServerConfig{}, nil)
	for _, addr := range []string{byHTTP, byRPC, relayed} {
		_, err := dial(addr).ProposeAs(t.Context(), Tag{1, 1, 1}, nil)
		require.Error(t, err)
		errs = append(errs, err)
	}
	return errs
}

type textError string

func (e textError) Error() string { return string(e) }

type listError []string

func (e listError) Error() string { return strings.Join(e, ",") }

func TestRemoteErrorMatchesAsAtTheNodeWhateverItsWording(t *testing.T) {
	all := []error{
		coterie.ErrNotFound, coterie.ErrTooLarge, io.EOF, fs.ErrNotExist, errors.ErrUnsupported, syscall.ENOENT,
		textError("no such account"), listError{"not", "comparable"},
	}
	for _, wording := range []string{
		"bank: no such account", "no such account", "", "my bank: closed", "bank: two\nlines", "bank: \x00\xff", " padded ", "#1",
		strings.Repeat("long", 5000), "not found", "too large", "EOF", "file does not exist", "unreachable", "context canceled",
		"coterie: overloaded", "coterie: outcome unknown", "rpc: unknown method", "consensus: mine",
	} {
		all = append(all, errors.New(wording))
	}
	for _, own := range all {
		sent := fmt.Errorf("account 7: %w", own)
		for _, err := range arrivals(t, sent) {
			for _, target := range slices.Concat(all, steering) {
				if target != rpc.ErrTooLarge { //nolint:errorlint // the code TooLarge stands for it too
					require.Equal(t, errors.Is(sent, target), errors.Is(err, target), "sent %.50q, target %T %.50q", own, target, target)
				}
			}
		}
	}
}

func TestIncomparableCauseDoesNotPanic(t *testing.T) {
	require.Empty(t, causesOf(quorum.NodeError{Node: "a", Err: listError{"x"}}))
}

func TestRejectionStaysHiddenOnTheWire(t *testing.T) {
	own := errors.New("no such account")
	for _, last := range []error{errOfProtocol, &rpc.Error{Code: rpc.NotLeader, Detail: "b"}, &rpc.Error{Code: rpc.Forbidden}} {
		for _, err := range arrivals(t, errkind.Unknown(errors.Join(last, own))) {
			require.ErrorIs(t, err, coterie.ErrUnknownOutcome)
			require.ErrorIs(t, err, own)
			require.NotErrorIs(t, err, errOfProtocol)
			require.False(t, errkind.IsRejection(err), "%v", err)
		}
	}
}

func textsOf(err error) []string {
	return slices.DeleteFunc(causesOf(err), func(cause string) bool { return !isPackageText(cause) })
}

func TestRewordedSentinelKeepsItsTextOnTheWire(t *testing.T) {
	release4 := []string{"crdt: behind what was collected", "text: crdt: behind what was collected"}
	require.Equal(t, release4, textsOf(text.ErrBehind))
	received := withCauses(errors.New("from a replica"), release4)
	require.ErrorIs(t, received, crdt.ErrBehind)
	require.ErrorIs(t, received, text.ErrBehind)
	require.Equal(t, []string{"clock: intervals of time without a common point"}, textsOf(clock.ErrDisjoint))
	require.Equal(t, []string{"quorum: no strategy keeps the limits"}, textsOf(quorum.ErrNoStrategy))
}

// A client of release 7 matches each text, whatever its meaning there.
func TestTextsAreErrorsOfPackages(t *testing.T) {
	for _, err := range []error{
		io.EOF, context.DeadlineExceeded, coterie.ErrClosed, fmt.Errorf("%w: %w", coterie.ErrOverloaded, context.Canceled),
		errUnreachable, ErrSessionExpired, errors.New("open /etc/x: no such file"),
	} {
		require.NotContains(t, causesOf(err), err.Error())
	}
	var many []error
	for i := range 100 {
		many = append(many, fmt.Errorf("kv: %d", i))
	}
	require.Len(t, causesOf(errors.Join(many...)), maxTexts+maxFingerprints)
}

func TestFingerprintsNeverChange(t *testing.T) {
	require.Equal(t, []string{"#0b16cb3df35332ca", "#5303152bbc60b45a"},
		[]string{fingerprint(errors.New("not found")), fingerprint(coterie.ErrNotFound)})
}
