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
	sustainedCommandBytes = 1 << 10
	sustainedPageBytes    = 4 << 10
)

type sustainedPage [sustainedPageBytes]byte

// sustainedState is the application of all libraries: pages of memory, of which each command overwrites 1 KiB.
// A view shares the pages, and a command copies a shared page before it writes.
type sustainedState struct {
	written atomic.Int64 // snapshots that were written in full

	mu     sync.Mutex
	log    sustainedLog
	pages  []*sustainedPage
	shared []bool // whether the newest view has the page
	views  int    // views that are not yet written
}

// sustainedLog sums up the applied commands.
type sustainedLog struct {
	Commands uint64
	Order    uint64 // a hash of their numbers, in the order of the log
}

// sustainedSummary is equal on two replicas that have applied the same commands.
type sustainedSummary struct {
	Log   sustainedLog
	Pages uint64 // a hash of all pages
}

// newSustainedState returns the same state in each process. Its bytes are random, so that no disk can compress them.
func newSustainedState(size int) *sustainedState {
	n := size / sustainedPageBytes
	s := &sustainedState{pages: make([]*sustainedPage, n), shared: make([]bool, n)}
	random := rand.NewChaCha8([32]byte{})
	for i := range s.pages {
		s.pages[i] = new(sustainedPage)
		_, _ = random.Read(s.pages[i][:]) // it never fails
	}
	return s
}

var sustainedFiller = func() []byte {
	filler := make([]byte, sustainedCommandBytes)
	_, _ = rand.NewChaCha8([32]byte{1}).Read(filler)
	return filler
}()

// sustainedCommand returns new memory, because a library may keep the command.
func sustainedCommand(number uint64) []byte {
	command := bytes.Clone(sustainedFiller)
	binary.LittleEndian.PutUint64(command, number)
	return command
}

func (s *sustainedState) apply(command []byte) {
	if len(command) == 0 {
		return // a library's own entry
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	number := xxhash.Sum64(command[:8])
	s.log.Commands++
	s.log.Order = s.log.Order*31 + number

	const slotsInPage = sustainedPageBytes / sustainedCommandBytes
	slot := number % uint64(len(s.pages)*slotsInPage)
	i := slot / slotsInPage
	if s.views > 0 && s.shared[i] {
		s.pages[i] = new(*s.pages[i])
		s.shared[i] = false
	}
	copy(s.pages[i][slot%slotsInPage*sustainedCommandBytes:], command)
}

// sustainedView writes the state of one moment. It runs beside apply, and at most once.
type sustainedView func(io.Writer) error

func (s *sustainedState) freeze() sustainedView {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.views++
	for i := range s.shared {
		s.shared[i] = true
	}
	log := s.log
	pages := slices.Clone(s.pages)
	return func(w io.Writer) error {
		err := sustainedWrite(w, log, pages)
		if err == nil {
			s.written.Add(1)
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		s.views--
		return err
	}
}

// sustainedWrite has its own buffer, so that a library with a small buffer makes no system call for each page.
func sustainedWrite(w io.Writer, log sustainedLog, pages []*sustainedPage) error {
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

func (s *sustainedState) restore(r io.Reader) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	buffered := bufio.NewReaderSize(r, 256<<10)
	if err := binary.Read(buffered, binary.LittleEndian, &s.log); err != nil {
		return err
	}
	for i := range s.pages {
		s.pages[i] = new(sustainedPage) // a view may hold the old page
		if _, err := io.ReadFull(buffered, s.pages[i][:]); err != nil {
			return err
		}
	}
	return nil
}

func (s *sustainedState) summary() sustainedSummary {
	s.mu.Lock()
	defer s.mu.Unlock()
	hash := xxhash.New()
	for _, page := range s.pages {
		_, _ = hash.Write(page[:]) // it never fails
	}
	return sustainedSummary{Log: s.log, Pages: hash.Sum64()}
}
