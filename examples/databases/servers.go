package main

import (
	"bytes"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"time"
)

// server is a database server in a temporary directory. It listens on the loopback, and asks for no password.
// A copy of the example does not need this file.
type server struct {
	driver  string
	pattern string // makes the data source name from an address
	crash   syscall.Signal
	dir     string
	port    string
	args    []string
	process *os.Process
	ended   chan struct{}
}

var errNotInstalled = errors.New("a database server is not installed")

// find looks in PATH, and then at the place of Debian's package.
func find(program, directories, debianPackage string) (string, error) {
	if path, err := exec.LookPath(program); err == nil {
		return path, nil
	}
	if paths, _ := filepath.Glob(filepath.Join(directories, program)); len(paths) > 0 {
		return paths[len(paths)-1], nil
	}
	return "", fmt.Errorf("%w: install the package %s", errNotInstalled, debianPackage)
}

func findPostgres() (string, error) {
	if program := os.Getenv("COTERIE_POSTGRES"); program != "" {
		return program, nil
	}
	return find("postgres", "/usr/lib/postgresql/*/bin", "postgresql")
}

func newPostgres() (*server, error) {
	program, err := findPostgres()
	if err != nil {
		return nil, err
	}
	// At SIGQUIT all processes of the server end at once, and the next start recovers as after a crash.
	s := &server{driver: "pgx", pattern: "postgres://postgres@%s/postgres?sslmode=disable", crash: syscall.SIGQUIT}
	if err := s.makeRoom(); err != nil {
		return nil, err
	}
	s.args = []string{program, "-D", "data", "-h", "127.0.0.1", "-p", s.port, "-k", s.dir, "--max_prepared_transactions=100"}
	return s, s.create(filepath.Join(filepath.Dir(program), "initdb"), "-U", "postgres", "-A", "trust", "--no-locale", "-E", "UTF8", "-N", "data")
}

func newMariaDB() (*server, error) {
	program, err := find("mariadbd", "/usr/sbin", "mariadb-server")
	if err != nil {
		return nil, err
	}
	s := &server{driver: "mysql", pattern: "root@tcp(%s)/test", crash: syscall.SIGKILL}
	if err := s.makeRoom(); err != nil {
		return nil, err
	}
	common := []string{"--no-defaults", "--datadir=" + s.dir + "/data", "--skip-name-resolve", "--innodb-log-file-size=16M"}
	s.args = append(append([]string{program}, common...), "--bind-address=127.0.0.1", "--port="+s.port, "--socket="+s.dir+"/socket")
	return s, s.create("mariadb-install-db", append(common, "--auth-root-authentication-method=normal")...)
}

// nobody is the user and the group of a server that root starts.
const nobody = 65534

// makeRoom finds a free port, and makes the directory.
func (s *server) makeRoom() error {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	defer listener.Close()
	_, s.port, _ = net.SplitHostPort(listener.Addr().String())
	if s.dir, err = os.MkdirTemp("/tmp", "coterie-"+s.driver); err != nil || os.Geteuid() != 0 { // nobody may not reach TMPDIR
		return err
	}
	return os.Chown(s.dir, nobody, nobody)
}

func (s *server) command(program string, args ...string) *exec.Cmd {
	cmd := exec.Command(program, args...)
	cmd.Dir = s.dir
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "TMPDIR=" + s.dir}
	if os.Geteuid() == 0 {
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
	}
	return cmd
}

func (s *server) create(program string, args ...string) error {
	output, err := s.command(program, args...).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s", program, err, output)
	} else {
		err = s.start()
	}
	if err != nil {
		s.remove()
	}
	return err
}

func (s *server) address() string { return "127.0.0.1:" + s.port }
func (s *server) source() string  { return fmt.Sprintf(s.pattern, s.address()) }

// start returns when the server answers.
func (s *server) start(settings ...string) error {
	db, err := sql.Open(s.driver, s.source())
	if err != nil {
		return err
	}
	defer db.Close()
	var output bytes.Buffer
	cmd := s.command(s.args[0], slices.Concat(s.args[1:], settings)...)
	cmd.Stderr = &output
	if err := cmd.Start(); err != nil {
		return err
	}
	s.process = cmd.Process
	s.ended = make(chan struct{})
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	go func() {
		_ = cmd.Wait() // the output has the reason
		cancel()
		close(s.ended)
	}()
	for db.PingContext(ctx) != nil {
		if ctx.Err() != nil {
			s.kill()
			return fmt.Errorf("%s does not answer:\n%s", s.args[0], &output)
		}
		time.Sleep(20 * time.Millisecond)
	}
	return nil
}

func (s *server) kill() {
	if s.process != nil {
		_ = s.process.Signal(s.crash) // it may have ended
		<-s.ended
	}
}

func (s *server) remove() {
	s.kill()
	os.RemoveAll(s.dir)
}
