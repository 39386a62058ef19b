package released

import (
	"archive/tar"
	"compress/gzip"
	"errors"
	"flag"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// A keeper writes data into an empty directory with one package, and checks that a directory holds this data.
// Its write is nil if only earlier releases can leave such data, as a Raft cluster that began without a voter.
type keeper struct {
	name         string
	write, check func(t *testing.T, dir string)
}

var keepers = []keeper{
	{"raft", writeRaft, checkRaft},
	{"paxos", writePaxos, checkPaxos},
	{"pbft", writePBFT, checkPBFT},
	{"primarybackup", writeCopies(startPrimary), checkCopies(startPrimary)},
	{"chain", writeCopies(startChain), checkCopies(startChain)},
	{"leaderless", writeLeaderless, checkLeaderless},
	{"broadcast", writeBroadcast, checkBroadcast},
	{"abd", writeRegisters, checkRegisters},
	{"gossip", writeGossip, checkGossip},
	{"bully", writeElection(startBully), checkElection(startBully)},
	{"ring", writeElection(startRing), checkElection(startRing)},
	{"centralized", writeLock(startCentralized), checkLock(startCentralized)},
	{"ricart", writeLock(startRicart), checkLock(startRicart)},
	{"maekawa", writeLock(startMaekawa), checkLock(startMaekawa)},
	{"tokenring", writeLock(startTokenring), checkLock(startTokenring)},
	{"suzuki", writeLock(startSuzuki), checkLock(startSuzuki)},
	{"fence", writeFence, checkFence},
	{"twophase", writeInDoubt(startBranch), checkInDoubt(startBranch)},
	{"saga", writeSagas, checkSagas},
	{"mvcc", writeStore, checkStore},
	{"wal", writeLog, checkLog},
	{"rpc", writeCalls, checkCalls},
	{"values", writeValues, checkValues},
	// Release 1 has no data of the following keepers.
	{"raft-restored", writeRestored, checkRestored},
	{"epaxos", writeEPaxos, checkEPaxos},
	{"mq", writeBroker, checkBroker},
	{"config", writeSettings, checkSettings},
	{"percolator", writeAccounts, checkAccounts},
	{"locking", writeLocking, checkLocking},
	{"backup", writeBackups, checkBackups},
	{"cache", writeUnflushed, checkUnflushed},
	{"gossip-text", writeDocument, checkDocument},
	{"ricart-keep", writeLock(startRicartKeep), checkLock(startRicartKeep)},
	{"mvcc-history", writeHistory, checkHistory},
	// Releases 1 and 2 have no data of the following keepers.
	{"hotstuff", writeCopies(startHotStuff), checkCopies(startHotStuff)},
	{"tendermint", writeCopies(startTendermint), checkCopies(startTendermint)},
	{"embed", writeEmbedded, checkEmbedded},
	{"paxoscommit", writeAccepted, checkAccepted},
	{"stream", writeTask, checkTask},
	{"ot", writeEdits, checkEdits},
	{"record", writeRecord, checkRecord},
	{"shard", writeShards, checkShards},
	// Releases 1 to 3 have no data of the following keeper.
	{"stream-filtered", writeSales, checkSales},
	// Releases 1 to 4 have no data of the following keeper.
	{"raft-alone", writeAlone, checkAlone},
	// Releases 1 to 5 have no data of the following keepers.
	{"leaderless-placed", writePlaced, checkPlaced},
	{"saga-cancelled", writeCancelled, checkCancelled},
	// Releases 1 to 6 have no data of the following keepers. Node c never ran beside the writers, and starts for the check.
	// Release 7 gave such a group no identity, and wrote short records or none about its directories.
	{"raft-pair", nil, checkRaft},
	{"paxos-pair", nil, checkPaxos},
	{"epaxos-pair", withoutC(writeEPaxos), checkEPaxos},
	{"pbft-pair", withoutC(writePBFT), checkPBFT},
	{"hotstuff-pair", withoutC(writeCopies(startHotStuff)), checkCopies(startHotStuff)},
	{"primarybackup-pair", withoutC(writeCopies(startWithLearner)), checkCopies(startWithLearner)},
	{"chain-pair", withoutC(writeStalledChain), checkStalledChain},
	{"leaderless-pair", withoutC(writeLeaderless), checkLeaderless},
	{"broadcast-pair", withoutC(writeBroadcast), checkBroadcast},
	{"abd-pair", withoutC(writeRegisters), checkRegisters},
	{"gossip-pair", withoutC(writeGossip), checkGossip},
	{"bully-pair", withoutC(writeElection(startBully)), checkElection(startBully)},
	{"twophase-pair", withoutC(writeInDoubt(startListedBranch)), checkInDoubt(startListedBranch)},
}

// TestMain runs more tests at a time than a small machine has cores, because most of them wait for a sync.
func TestMain(m *testing.M) {
	if err := flag.Set("test.parallel", "6"); err != nil {
		panic(err)
	}
	m.Run()
}

// The keepers run on fixed dates, because their data has leases and timestamps.
var (
	writingDay = time.Date(2026, 12, 30, 0, 0, 0, 0, time.UTC) // the archives of releases 1 and 2 are up to 12 days older
	readingDay = writingDay.AddDate(0, 0, 1)
)

// on runs a function of a keeper in virtual time, which begins at a date.
func on(t *testing.T, date time.Time, dir string, f func(t *testing.T, dir string)) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(date))
		watchdog := time.AfterFunc(time.Hour, func() { panic(t.Name() + " makes no progress") })
		defer watchdog.Stop()
		f(t, dir)
	})
}

// fill writes the data of a keeper into a new directory.
func (k keeper) fill(t *testing.T) (dir string) {
	dir = t.TempDir()
	on(t, writingDay, dir, func(t *testing.T, dir string) {
		k.write(t, dir)
		time.Sleep(5 * time.Second) // a group switches to its newest formats
	})
	return dir
}

func TestStoredDataOpens(t *testing.T) { openArchives(t, readingDay) }

func TestStoredDataOpensFiveYearsLater(t *testing.T) {
	testsize.Long(t)
	openArchives(t, readingDay.AddDate(5, 0, 0))
}

// openArchives opens copies of all data that released versions stored.
func openArchives(t *testing.T, date time.Time) {
	archives, err := filepath.Glob("testdata/*/*.tar.gz")
	require.NoError(t, err)
	require.NotEmpty(t, archives)
	for _, archive := range archives {
		release, name := filepath.Base(filepath.Dir(archive)), strings.TrimSuffix(filepath.Base(archive), ".tar.gz")
		t.Run(release+"/"+name, func(t *testing.T) {
			t.Parallel()
			i := slices.IndexFunc(keepers, func(k keeper) bool { return k.name == name })
			require.NotEqual(t, -1, i, "no keeper checks this data")
			dir := t.TempDir()
			unpack(t, archive, dir)
			on(t, date, dir, keepers[i].check)
		})
	}
}

// writers returns the keepers whose data this release can write.
func writers() []keeper {
	return slices.DeleteFunc(slices.Clone(keepers), func(k keeper) bool { return k.write == nil })
}

// TestWhatIsWrittenNowOpens keeps the writers right until the next release needs them.
func TestWhatIsWrittenNowOpens(t *testing.T) {
	testsize.Long(t)
	for _, k := range writers() {
		t.Run(k.name, func(t *testing.T) {
			t.Parallel()
			on(t, readingDay, k.fill(t), k.check)
		})
	}
}

// TestWrite writes the directory of a new release.
func TestWrite(t *testing.T) {
	release := os.Getenv("COTERIE_RELEASED_WRITE")
	if release == "" {
		t.Skip("COTERIE_RELEASED_WRITE names the directory to write")
	}
	for _, k := range writers() {
		dir := k.fill(t)
		require.NoError(t, os.MkdirAll(filepath.Join("testdata", release), 0o755))
		pack(t, dir, filepath.Join("testdata", release, k.name+".tar.gz"))
	}
}

// pack writes the files below dir into an archive.
func pack(t *testing.T, dir, archive string) {
	t.Helper()
	file, err := os.OpenFile(archive, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o644) // stored data never changes
	require.NoError(t, err)
	zip, err := gzip.NewWriterLevel(file, gzip.BestCompression)
	require.NoError(t, err)
	w := tar.NewWriter(zip)
	require.NoError(t, w.AddFS(os.DirFS(dir)))
	require.NoError(t, errors.Join(w.Close(), zip.Close(), file.Close()))
}

func unpack(t *testing.T, archive, dir string) {
	t.Helper()
	file, err := os.Open(archive)
	require.NoError(t, err)
	defer file.Close()
	zip, err := gzip.NewReader(file)
	require.NoError(t, err)
	r := tar.NewReader(zip)
	for {
		header, err := r.Next()
		if errors.Is(err, io.EOF) {
			return
		}
		require.NoError(t, err)
		path := filepath.Join(dir, filepath.FromSlash(header.Name))
		if header.Typeflag == tar.TypeDir {
			require.NoError(t, os.MkdirAll(path, 0o755))
			continue
		}
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o755))
		content, err := io.ReadAll(r)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(path, content, 0o644))
	}
}
