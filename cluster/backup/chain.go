package backup

import (
	"bufio"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// Reading a backup, full or incremental. resolve follows the manifests from base to base. Chain.File then yields a file as a
// full backup would have it, by applying the changes of each backup (changes.go) to the file of its base, as a stream.
// Chain.read also compares the result with the size and the hash in the manifest.

// ErrBase means that the base of an incremental backup is missing, damaged, replaced, or from another cluster.
var ErrBase = errors.New("the base cannot be used")

// Base names the earlier backup that an incremental one builds on.
type Base struct {
	// Dir is the path from the incremental backup to the base, with slashes. It is absolute only if there is no relative path.
	Dir string `json:"dir"`
	// SHA256 identifies the base's cluster and contents.
	SHA256 string `json:"sha256"`
	// Chain is how many earlier backups are needed: 1 if the base is a full one.
	Chain int `json:"chain"`
}

// identity is the [Base.SHA256] of a backup.
func (m *Manifest) identity() string {
	return fmt.Sprintf("%x", sha256.Sum256(fmt.Appendln(nil, m.Cluster, m.Files[Ledger].SHA256, m.Files[Variables].SHA256, m.Streams.SHA256)))
}

// Chain is a backup with all its bases. It keeps no file open.
type Chain struct {
	*Manifest
	dir  string
	base *Chain // nil if the backup is a full one
}

// Open reads and checks a backup and all its bases. Errors: ErrBase, *Damaged, and those of Read.
func Open(dir string) (*Chain, error) {
	c, err := resolve(dir)
	if err == nil {
		err = c.copyEach(func(_ string, fill func(io.Writer) error) error { return fill(io.Discard) })
	}
	if err == nil {
		err = c.checkFiles()
	}

	if err != nil {
		return nil, err
	}

	return c, nil
}

// resolve finds the bases of a backup. If there are any, it checks each directory separately, so that an error names the one that
// is damaged.
func resolve(dir string) (*Chain, error) {
	m, err := Read(dir)
	if err != nil {
		return nil, err
	}

	top := &Chain{Manifest: m, dir: dir}
	if !top.Incremental() {
		return top, nil
	}

	for c := top; c.Incremental(); c = c.base {
		if err := c.findBase(); err != nil {
			return nil, fmt.Errorf("%s is an incremental backup, and %w: %w", c.dir, ErrBase, err)
		}
	}

	return top, top.checkOnDisk()
}

func (c *Chain) findBase() error {
	dir := filepath.FromSlash(c.Base.Dir)
	if !filepath.IsAbs(dir) {
		own, err := realPath(c.dir)
		if err != nil {
			return err
		}
		dir = filepath.Join(own, dir)
	}

	m, err := Read(dir)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("%s holds no backup: put the base there, and move backups only together", dir)
	case err != nil:
		return err
	case m.identity() != c.Base.SHA256 || m.Base.Chain >= c.Base.Chain: // this rules out cycles
		return fmt.Errorf("%s holds another backup by now: put the base there again", dir)
	}

	c.base = &Chain{Manifest: m, dir: dir}
	return c.base.checkOnDisk()
}

// baseOf describes c as the base of the backup in dir.
func (c *Chain) baseOf(dir string) (Base, error) {
	ownPath, err := realPath(dir)
	if err != nil {
		return Base{}, err
	}

	basePath, err := realPath(c.dir)
	if relative, err := filepath.Rel(ownPath, basePath); err == nil {
		basePath = relative
	}

	return Base{filepath.ToSlash(basePath), c.identity(), c.Base.Chain + 1}, err
}

// realPath returns the absolute path of dir without symbolic links, because a link such as "latest" may point elsewhere tomorrow.
func realPath(dir string) (string, error) {
	dir, err := filepath.EvalSymlinks(dir)
	if err != nil || filepath.IsAbs(dir) {
		return dir, err
	}

	workDir, err := os.Getwd()
	if err == nil {
		workDir, err = filepath.EvalSymlinks(workDir)
	}

	return filepath.Join(workDir, dir), err
}

// openOnDisk opens a file as it is stored in the backup's own directory: the whole file, or its changes if the backup is
// incremental.
func (c *Chain) openOnDisk(name string) (*os.File, File, error) {
	want := c.file(name)
	if c.Incremental() {
		name, want = name+changesSuffix, c.Changes[name]
	}

	f, err := os.Open(filepath.Join(c.dir, name))
	if errors.Is(err, fs.ErrNotExist) {
		err = &Damaged{c.dir, name, "it is missing"}
	}

	return f, want, err
}

// checkOnDisk checks the size and the hash of each file in the backup's own directory, except the stored files of package
// grains/files.
func (c *Chain) checkOnDisk() error {
	for _, name := range c.names() {
		f, want, err := c.openOnDisk(name)
		if err != nil {
			return err
		}
		if err := c.check(filepath.Base(f.Name()), f, want, func(io.Reader) error { return nil }); err != nil {
			return err
		}
	}

	return nil
}

// check passes a file to use. It then reads the rest, compares the file's size and hash with want, and closes the file.
func (c *Chain) check(name string, src io.ReadCloser, want File, use func(io.Reader) error) error {
	defer src.Close()

	sum := &hashingWriter{hash: sha256.New()}
	if err := use(io.TeeReader(src, sum)); err != nil {
		return err
	}
	if _, err := io.Copy(sum, src); err != nil {
		return err
	}

	if found := sum.file(); found != want {
		return &Damaged{
			c.dir,
			name,
			fmt.Sprintf("it has %d bytes and hash %.12s…, and was written with %d and %.12s…", found.Size, found.SHA256, want.Size, want.SHA256),
		}
	}

	return nil
}

// read is like check, for a file as [Chain.File] returns it.
func (c *Chain) read(name string, use func(io.Reader) error) error {
	src, err := c.File(name)
	switch {
	case err != nil:
		return err
	case c.file(name) == File{}: // the backup lacks the file, so there is no hash to compare
		return use(src)
	}

	return c.check(name, src, c.file(name), use)
}

// copyEach copies the files of a backup with write, and compares them with the manifest.
func (c *Chain) copyEach(write func(name string, fill func(io.Writer) error) error) error {
	for _, name := range c.names() {
		err := c.read(name, func(src io.Reader) error {
			return write(name, func(dest io.Writer) error {
				_, err := io.Copy(dest, src)
				return err
			})
		})
		if err != nil {
			return err
		}
	}

	return nil
}

// File opens a file, such as [Ledger], as a full backup would have it. A file that the backup lacks is empty. It needs an open
// file and a buffer for each backup of the chain.
func (c *Chain) File(name string) (io.ReadCloser, error) {
	if c.file(name) == (File{}) {
		return io.NopCloser(strings.NewReader("")), nil
	}

	f, _, err := c.openOnDisk(name)
	if err != nil {
		return nil, err
	}

	own := bufio.NewReaderSize(f, 32<<10)
	if c.base == nil {
		return readCloser{own, f.Close}, nil
	}

	base, err := c.base.File(name)
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}

	return readCloser{&patchReader{changes: own, base: base}, func() error { return errors.Join(f.Close(), base.Close()) }}, nil
}

type readCloser struct {
	io.Reader
	close func() error
}

func (o readCloser) Close() error { return o.close() }
