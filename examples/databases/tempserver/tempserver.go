// Package tempserver runs PostgreSQL and MariaDB in temporary directories. With your own servers, you do not need it.
package tempserver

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

// Server is a database server in a temporary directory. It listens on the loopback, and asks for no password.
type Server struct {
	Driver  string
	Pattern string         // makes the data source name from an address
	Crash   syscall.Signal // ends the server at once
	Dir     string
	Port    string
	Args    []string      // the program and its arguments
	Ended   chan struct{} // closed when the process has ended

	process *os.Process
}

// ErrNotInstalled is returned when the program of a server is missing.
var ErrNotInstalled = errors.New("a database server is not installed")

// Find looks in PATH, and then at the place of Debian's package.
func Find(program, directories, debianPackage string) (string, error) {
	if path, err := exec.LookPath(program); err == nil {
		return path, nil
	}
	if paths, _ := filepath.Glob(filepath.Join(directories, program)); len(paths) > 0 {
		return paths[len(paths)-1], nil
	}
	return "", fmt.Errorf("%w: install the package %s", ErrNotInstalled, debianPackage)
}

func findPostgres() (string, error) {
	if program := os.Getenv("COTERIE_POSTGRES"); program != "" {
		return program, nil
	}
	return Find("postgres", "/usr/lib/postgresql/*/bin", "postgresql")
}

// NewPostgres starts PostgreSQL.
func NewPostgres() (*Server, error) {
	program, err := findPostgres()
	if err != nil {
		return nil, err
	}
	// At SIGQUIT all processes of the server end at once, and the next start recovers as after a crash.
	s := &Server{Driver: "pgx", Pattern: "postgres://postgres@%s/postgres?sslmode=disable", Crash: syscall.SIGQUIT}
	if err := s.MakeRoom(); err != nil {
		return nil, err
	}
	s.Args = []string{program, "-D", "data", "-h", "127.0.0.1", "-p", s.Port, "-k", s.Dir, "--max_prepared_transactions=100"}
	return s, s.Create(filepath.Join(filepath.Dir(program), "initdb"), "-U", "postgres", "-A", "trust", "--no-locale", "-E", "UTF8", "-N", "data")
}

// NewMariaDB starts MariaDB.
func NewMariaDB() (*Server, error) {
	program, err := Find("mariadbd", "/usr/sbin", "mariadb-server")
	if err != nil {
		return nil, err
	}
	s := &Server{Driver: "mysql", Pattern: "root@tcp(%s)/test", Crash: syscall.SIGKILL}
	if err := s.MakeRoom(); err != nil {
		return nil, err
	}
	common := []string{"--no-defaults", "--datadir=" + s.Dir + "/data", "--skip-name-resolve", "--innodb-log-file-size=16M"}
	s.Args = append(append([]string{program}, common...), "--bind-address=127.0.0.1", "--port="+s.Port, "--socket="+s.Dir+"/socket")
	return s, s.Create("mariadb-install-db", append(common, "--auth-root-authentication-method=normal")...)
}

// nobody is the user and the group of a server that root starts.
const nobody = 65534

// MakeRoom finds a free port, and makes the directory.
func (s *Server) MakeRoom() error {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	defer listener.Close()
	_, s.Port, _ = net.SplitHostPort(listener.Addr().String())
	if s.Dir, err = os.MkdirTemp("/tmp", "coterie-"+s.Driver); err != nil || os.Geteuid() != 0 { // nobody may not reach TMPDIR
		return err
	}
	return os.Chown(s.Dir, nobody, nobody)
}

// Command prepares a program that runs in the directory of the server, and as its user.
func (s *Server) Command(program string, args ...string) *exec.Cmd {
	cmd := exec.Command(program, args...)
	cmd.Dir = s.Dir
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "TMPDIR=" + s.Dir}
	if os.Geteuid() == 0 {
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
	}
	return cmd
}

// Create runs the program that makes the data directory, and then starts the server.
func (s *Server) Create(program string, args ...string) error {
	output, err := s.Command(program, args...).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s", program, err, output)
	} else {
		err = s.Start()
	}
	if err != nil {
		s.Remove()
	}
	return err
}

// Address returns the host and the port.
func (s *Server) Address() string { return "127.0.0.1:" + s.Port }

// Source returns the data source name for sql.Open.
func (s *Server) Source() string { return fmt.Sprintf(s.Pattern, s.Address()) }

// Start returns when the server answers.
func (s *Server) Start(settings ...string) error {
	db, err := sql.Open(s.Driver, s.Source())
	if err != nil {
		return err
	}
	defer db.Close()
	var output bytes.Buffer
	cmd := s.Command(s.Args[0], slices.Concat(s.Args[1:], settings)...)
	cmd.Stderr = &output
	if err := cmd.Start(); err != nil {
		return err
	}
	s.process = cmd.Process
	s.Ended = make(chan struct{})
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	go func() {
		_ = cmd.Wait() // the output has the reason
		cancel()
		close(s.Ended)
	}()
	for db.PingContext(ctx) != nil {
		if ctx.Err() != nil {
			s.Kill()
			return fmt.Errorf("%s does not answer:\n%s", s.Args[0], &output)
		}
		time.Sleep(20 * time.Millisecond)
	}
	return nil
}

// Kill crashes the server, and waits for its end.
func (s *Server) Kill() {
	if s.process != nil {
		_ = s.process.Signal(s.Crash) // it may have ended
		<-s.Ended
	}
}

// Remove kills the server, and deletes its directory.
func (s *Server) Remove() {
	s.Kill()
	os.RemoveAll(s.Dir)
}
