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

	"github.com/stretchr/testify/require"
)

// A keeper writes data into an empty folder with one package, and checks that a folder holds this data.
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
	{"twophase", writeInDoubt, checkInDoubt},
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
}

// TestMain runs more tests at a time than a small machine has cores, because most of them wait for an election or a sync.
func TestMain(m *testing.M) {
	if err := flag.Set("test.parallel", "6"); err != nil {
		panic(err)
	}
	m.Run()
}

// TestStoredDataOpens opens copies of all data that released versions stored.
func TestStoredDataOpens(t *testing.T) {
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
			keepers[i].check(t, dir)
		})
	}
}

// TestWhatIsWrittenNowOpens keeps the writers right until the next release needs them.
func TestWhatIsWrittenNowOpens(t *testing.T) {
	for _, k := range keepers {
		t.Run(k.name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			t.Run("write", func(t *testing.T) { k.write(t, dir) })
			k.check(t, dir)
		})
	}
}

// TestWrite writes the folder of a new release.
func TestWrite(t *testing.T) {
	release := os.Getenv("COTERIE_RELEASED_WRITE")
	if release == "" {
		t.Skip("COTERIE_RELEASED_WRITE names the folder to write")
	}
	for _, k := range keepers {
		dir := t.TempDir()
		t.Run(k.name, func(t *testing.T) { k.write(t, dir) })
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
