package embed

import (
	"encoding/json"
	"flag"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/mq"
)

const savedConfig = `{
	"id": "a",
	"dir": "C:\\Büro,]",
	"peers": {"a": "a.example:7000", "b": "[::1]:7001"},
	"found": true,
	"join": true,
	"cert_file": "a.pem", "key_file": "a.key", "roots_file": "ca.pem",
	"election_timeout": "1.5s",
	"kv_max_bytes": "64MiB", "kv_history_size": 100, "kv_history_bytes": 4096,
	"queues_max_bytes": "2 GB",
	"max_waiting": 5,
	"listen": null,
	"hosts": ["one.example", "two.example"]
}
`

// loadWith runs LoadConfig for a program that has the flag -http-port. The variables replace those of the test's process.
func loadWith(t *testing.T, file string, variables []string, args ...string) (cfg Config, port int, err error) {
	for _, pair := range os.Environ() {
		if name, _, _ := strings.Cut(pair, "="); strings.HasPrefix(name, "COTERIE_") {
			t.Setenv(name, "")
		}
	}
	name := filepath.Join(t.TempDir(), "node.json")
	require.NoError(t, os.WriteFile(name, []byte(file), 0o600))
	for _, pair := range append(variables, "COTERIE_CONFIG="+name) {
		name, value, _ := strings.Cut(pair, "=")
		t.Setenv(name, value)
	}
	flags := flag.NewFlagSet("", flag.ContinueOnError)
	flags.SetOutput(io.Discard)
	flags.IntVar(&port, "http-port", 0, "")
	cfg, err = LoadConfig(flags, args)
	return cfg, port, err
}

func TestLoadConfigReadsFilesAsPeopleSaveThem(t *testing.T) {
	want := Config{
		ID: "a", Dir: `C:\Büro,]`, Peers: map[id]string{"a": "a.example:7000", "b": "[::1]:7001"}, Found: true, Join: true, Listen: ":7000",
		CertFile: "a.pem", KeyFile: "a.key", RootsFile: "ca.pem", ElectionTimeout: 1500 * time.Millisecond, MaxWaiting: 5,
		KV: kv.Config{MaxBytes: 64 << 20, HistorySize: 100, HistoryBytes: 4096}, Queues: mq.Config{MaxBytes: 2e9},
		Hosts: []string{"one.example", "two.example"},
	}
	commas := strings.NewReplacer(`7001"}`, `7001",}`, "\"]\n", "\" , ],\n").Replace(savedConfig)
	for name, file := range map[string]string{
		"plain": savedConfig, "byte-order mark": "\ufeff" + savedConfig, "Windows": strings.ReplaceAll(savedConfig, "\n", "\r\n"),
		"trailing commas": commas, "all": "\ufeff" + strings.ReplaceAll(commas, "\n", "\r\n"),
		"escapes": strings.ReplaceAll(savedConfig, "ü", `\u00FC`), "names of flags": strings.ReplaceAll(savedConfig, "_", "-"),
	} {
		cfg, _, err := loadWith(t, file, nil)
		require.NoError(t, err, name)
		assert.Equal(t, want, cfg, name)
	}
}

func TestLoadConfigNamesTheFaultOfAFile(t *testing.T) {
	for file, hint := range map[string]string{
		``: "JSON object", `[]`: "JSON object", `{} {}`: "line 1", "{\n\"id\": \"a\"\n\"dir\": \"d\"}": "line 3", "{\n// a node\n}": "comments",
		"\xff\xfe{\x00}\x00": "UTF-8", "{\"dir\": \"B\xfcro\"}": "UTF-8", `{"dir": "\ud800"}`: "UTF-8", `{"dir": "C:\temp\new"}`: `"dir"`,
		`{"dri": "d"}`: `"dri" is unknown`, `{"dri": null}`: `"dri" is unknown`, `{"kv": {"max_bytes": 1}}`: `"kv" is unknown`,
		`{"id": "a", "id": "b"}`: "twice", `{"max_waiting": 1, "max-waiting": 2}`: "twice", `{"peers": {"a": "h:1", "a": "h:2"}}`: "twice",
		`{"peers": ["h:1"]}`: "name=host:port", `{"peers": "a=h:1,a=h:2"}`: "repeats", `{"found": "yes"}`: `"found"`, `{"max_waiting": 1.5}`: `"max_waiting"`,
		`{"election_timeout": 2}`: "1s", `{"kv_max_bytes": "64M"}`: "64MiB", `{"kv_max_bytes": "1.5GiB"}`: "whole", `{"kv_max_bytes": -1}`: "whole",
		`{"kv_max_bytes": "9000000TiB"}`: `"kv_max_bytes"`, `{"dir": ["one", "two"]}`: `"dir"`, `{"dir": {"path": "d"}}`: `"dir"`,
	} {
		_, _, err := loadWith(t, file, nil)
		assert.ErrorContains(t, err, hint, file)
		assert.ErrorContains(t, err, "node.json", file)
	}
	_, _, err := loadWith(t, "{}", nil, "-config", filepath.Join(t.TempDir(), "missing.json"))
	assert.ErrorIs(t, err, os.ErrNotExist)
}

func TestLoadConfigPrefersFlagsThenVariablesThenTheFile(t *testing.T) {
	cfg, port, err := loadWith(t, savedConfig, []string{
		"COTERIE_ID=c", "COTERIE_JOIN=true", "COTERIE_DIR=data\r", "COTERIE_PEERS=b=127.0.0.1:1, c=127.0.0.1:2", "COTERIE_FOUND=false",
		"COTERIE_KV_MAX_BYTES=1kB", "COTERIE_MAX_WAITING=", "COTERIE_KEY_FILE=\r", "COTERIE_HTTP_PORT=80",
		"COTERIE_FULL=1", "COTERIE_SEED=1", "COTERIE_FIRST_SEED=1",
		"COTERIE_URL=127.0.0.1:8080", "COTERIE_SERVICE_HOST=192.0.2.1", "COTERIE_PEERS_PORT_7000_TCP_ADDR=192.0.2.1", "COTERIE_PORT=tcp://192.0.2.1:80",
	}, "-id", "b", "-join=false")
	require.NoError(t, err)
	assert.Equal(t, []any{id("b"), false}, []any{cfg.ID, cfg.Join}, "flags")
	assert.Equal(t, []any{"data", false, int64(1000), 80}, []any{cfg.Dir, cfg.Found, cfg.KV.MaxBytes, port}, "variables")
	assert.Equal(t, map[id]string{"b": "127.0.0.1:1", "c": "127.0.0.1:2"}, cfg.Peers)
	assert.Equal(t, []any{5, "a.key"}, []any{cfg.MaxWaiting, cfg.KeyFile}, "an empty variable counts as missing")
	assert.Equal(t, "127.0.0.1:1", cfg.Listen)
}

func TestLoadConfigNamesEachBadVariable(t *testing.T) {
	_, _, err := loadWith(t, "{}", []string{"COTERIE_DRI=d", "COTERIE_ELECTION_TIMEOUT=2"})
	assert.ErrorContains(t, err, `"COTERIE_DRI" is unknown`)
	assert.ErrorContains(t, err, `"COTERIE_ELECTION_TIMEOUT" cannot be "2"`)
}

func TestConfigInTheJSONOfAProgramKeepsItsOtherFields(t *testing.T) {
	settings := struct{ Node Config }{Config{ID: "a", Dir: "d", Found: true, Hosts: []string{"h"}, KV: kv.Config{MaxBytes: 1}}}
	want := settings.Node
	want.ID, want.ElectionTimeout = "1", time.Minute
	require.NoError(t, json.Unmarshal([]byte(`{"node": {"id": 1, "election_timeout": "1m", "dir": null}}`), &settings))
	require.NoError(t, json.Unmarshal([]byte(`{"node": null}`), &settings))
	assert.Equal(t, want, settings.Node)
	assert.ErrorContains(t, json.Unmarshal([]byte(`{"node": {"config": "other.json"}}`), &settings), `"config" is unknown`)
}

// FuzzConfigJSON compares the reader with encoding/json, and checks that the way of saving a file changes nothing.
func FuzzConfigJSON(f *testing.F) {
	for _, seed := range []string{savedConfig, `{"hosts": ["a",], "peers": "a=h:1",}`, `{"dir": "\",}\ud83d\ude00", "kv_max_bytes": 1e3}`, "null"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, file string) {
		var cfg, saved Config
		if cfg.UnmarshalJSON([]byte(file)) != nil {
			return
		}
		require.True(t, utf8.ValidString(file))
		require.NoError(t, saved.UnmarshalJSON([]byte("\ufeff"+strings.ReplaceAll(strings.TrimPrefix(file, "\ufeff"), "\n", "\r\n"))))
		require.Equal(t, cfg, saved)
		require.GreaterOrEqual(t, min(cfg.KV.MaxBytes, cfg.KV.HistoryBytes, cfg.Queues.MaxBytes), int64(0))
		var plain map[string]any
		_ = json.Unmarshal([]byte(file), &plain)
		if dir, ok := plain["dir"].(string); ok {
			require.Equal(t, dir, cfg.Dir)
		}
	})
}

func TestVariablesOfAServiceSetNoFlag(t *testing.T) {
	t.Setenv("COTERIE_SERVICE_HOST", "192.0.2.1")
	for value, want := range map[string]int{"tcp://192.0.2.1:8080": 1, "2": 2} {
		t.Setenv("COTERIE_PORT", value)
		flags := flag.NewFlagSet("", flag.ContinueOnError)
		port := flags.Int("port", 1, "")
		must(LoadConfig(flags, nil))
		require.Equal(t, want, *port)
	}
}
