package benchmarks

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"io"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"
)

const (
	clusterSlotBytes = 1 << 10 // the longest command
	clusterPageBytes = 4 << 10
)

type clusterPage [clusterPageBytes]byte

// clusterState is the application of all libraries: pages of memory, of which each command overwrites one slot.
// A view shares the pages, and a command copies a shared page before it writes.
type clusterState struct {
	written atomic.Int64 // snapshots that were written in full

	mu     sync.Mutex
	log    clusterLog
	pages  []*clusterPage
	shared []bool // whether the newest view has the page
	views  int    // views that are not yet written
}

// clusterLog sums up the applied commands.
type clusterLog struct {
	Commands uint64
	Order    uint64 // a hash of their numbers, in the order of the log
}

// clusterSummary is equal on two replicas that have applied the same commands.
type clusterSummary struct {
	Log   clusterLog
	Pages uint64 // a hash of all pages
}

// newClusterState returns the same state in each process. Its bytes are random, so that no disk can compress them.
func newClusterState(size int) *clusterState {
	n := size / clusterPageBytes
	s := &clusterState{pages: make([]*clusterPage, n), shared: make([]bool, n)}
	random := rand.NewChaCha8([32]byte{})
	for i := range s.pages {
		s.pages[i] = new(clusterPage)
		_, _ = random.Read(s.pages[i][:]) // it never fails
	}
	return s
}

var clusterFiller = func() []byte {
	filler := make([]byte, clusterSlotBytes)
	_, _ = rand.NewChaCha8([32]byte{1}).Read(filler)
	return filler
}()

// clusterCommand returns new memory, because a library may keep the command.
func clusterCommand(number uint64, size int) []byte {
	command := bytes.Clone(clusterFiller[:size])
	binary.LittleEndian.PutUint64(command, number)
	return command
}

func (s *clusterState) apply(command []byte) {
	if len(command) == 0 {
		return // a library's own entry
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	number := xxhash.Sum64(command[:8])
	s.log.Commands++
	s.log.Order = s.log.Order*31 + number

	const slotsInPage = clusterPageBytes / clusterSlotBytes
	slot := number % uint64(len(s.pages)*slotsInPage)
	i := slot / slotsInPage
	if s.views > 0 && s.shared[i] {
		s.pages[i] = new(*s.pages[i])
		s.shared[i] = false
	}
	copy(s.pages[i][slot%slotsInPage*clusterSlotBytes:], command)
}

// clusterView writes the state of one moment. It runs beside apply, and at most once.
type clusterView func(io.Writer) error

func (s *clusterState) freeze() clusterView {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.views++
	for i := range s.shared {
		s.shared[i] = true
	}
	log := s.log
	pages := slices.Clone(s.pages)
	return func(w io.Writer) error {
		err := clusterWrite(w, log, pages)
		if err == nil {
			s.written.Add(1)
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		s.views--
		return err
	}
}

// clusterWrite has its own buffer, so that a library with a small buffer makes no system call for each page.
func clusterWrite(w io.Writer, log clusterLog, pages []*clusterPage) error {
	buffered := bufio.NewWriterSize(w, 256<<10)
	if err := binary.Write(buffered, binary.LittleEndian, log); err != nil {
		return err
	}
	for _, page := range pages {
		if _, err := buffered.Write(page[:]); err != nil {
			return err
		}
	}
	return buffered.Flush()
}

func (s *clusterState) restore(r io.Reader) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	buffered := bufio.NewReaderSize(r, 256<<10)
	if err := binary.Read(buffered, binary.LittleEndian, &s.log); err != nil {
		return err
	}
	for i := range s.pages {
		s.pages[i] = new(clusterPage) // a view may hold the old page
		if _, err := io.ReadFull(buffered, s.pages[i][:]); err != nil {
			return err
		}
	}
	return nil
}

func (s *clusterState) summary() clusterSummary {
	s.mu.Lock()
	defer s.mu.Unlock()
	hash := xxhash.New()
	for _, page := range s.pages {
		_, _ = hash.Write(page[:]) // it never fails
	}
	return clusterSummary{Log: s.log, Pages: hash.Sum64()}
}
