// Package wholefile writes a small file so that neither a reader nor a crash meets a part of it.
package wholefile

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
)

// Write makes the content durable under a temporary name, and then publishes it. With [os.Rename] it replaces a file of that name,
// and with [os.Link] it fails if that file exists. Two calls for one name must not overlap.
func Write(name string, content []byte, mode fs.FileMode, publish func(from, to string) error) error {
	temporary := name + ".new"
	remove := func() { _ = os.Remove(temporary) } // usually there is no such file
	// After a crash the temporary name may be a link to the published file, which must not be truncated.
	remove()
	file, err := os.OpenFile(temporary, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if err != nil {
		return err
	}
	defer remove()
	_, err = file.Write(content)
	if err := errors.Join(err, file.Sync(), file.Close()); err != nil {
		return err
	}
	if err := publish(temporary, name); err != nil {
		return err
	}
	return syncDir(filepath.Dir(name))
}

func syncDir(name string) error {
	if runtime.GOOS == "windows" { // it cannot sync a directory
		return nil
	}
	dir, err := os.Open(name)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}
