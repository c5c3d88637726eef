package batch

import (
	"bufio"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/internal/durable"
)

// An output is a file that gets its name only when it is complete. Until then it is NAME.part, which the next run
// replaces if this one is killed. A device, a pipe or a link is written directly.
type output struct {
	*bufio.Writer
	f      *os.File
	path   string
	direct bool
}

func create(path string, mode fs.FileMode) (*output, error) {
	if err := durable.RefuseRoot(path); err != nil {
		return nil, input.Usage(err)
	}
	info, err := os.Lstat(path)
	o := &output{path: path, direct: err == nil && !info.Mode().IsRegular()}
	if err := input.CheckNotPrivateKey(path); err != nil {
		return nil, err
	}
	if o.direct {
		o.f, err = os.OpenFile(path, os.O_WRONLY|os.O_TRUNC, mode)
	} else {
		_ = os.Remove(path + ".part") // it need not exist
		o.f, err = os.OpenFile(path+".part", os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	}
	if err != nil {
		return nil, input.Usage(err)
	}
	o.Writer = bufio.NewWriterSize(o.f, 1<<20)
	return o, nil
}

// syncAndClose writes the buffer to the disk. It closes the file even if that fails.
func (o *output) syncAndClose() (err error) {
	defer func() { err = errors.Join(err, o.f.Close()) }()
	if err := o.Flush(); err != nil {
		return err
	}
	if o.direct {
		return nil
	}
	return o.f.Sync()
}

// commit makes the files durable, and then gives them their names in order.
func commit(outputs ...*output) error {
	for _, o := range outputs {
		if err := o.syncAndClose(); err != nil {
			return err
		}
	}
	for _, o := range outputs {
		if o.direct {
			continue
		}
		if err := os.Rename(o.f.Name(), o.path); err != nil {
			return err
		}
		if err := durable.SyncDir(filepath.Dir(o.path)); err != nil {
			return err
		}
	}
	return nil
}

// discard removes the file unless it was committed. Its errors do not matter.
func (o *output) discard() {
	_ = o.f.Close()
	if !o.direct {
		_ = os.Remove(o.f.Name())
	}
}

// distinct refuses a command line that names one file for two purposes. It ignores empty paths.
func distinct(paths ...string) error {
	seen := map[string]bool{}
	for _, path := range paths {
		if path == "" {
			continue
		}
		name, err := filepath.Abs(path)
		if err != nil {
			return input.Usage(err)
		}
		if target, err := filepath.EvalSymlinks(name); err == nil {
			name = target
		}
		if seen[name] {
			return input.Usage(fmt.Errorf("%s is named for two purposes", path))
		}
		seen[name] = true
	}
	return nil
}

// absent refuses to overwrite files.
func absent(paths ...string) error {
	for _, path := range paths {
		if _, err := os.Lstat(path); err == nil {
			return input.Usage(fmt.Errorf("%s exists, and is never overwritten", path))
		}
	}
	return nil
}
