package world

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"io/fs"
	"sync"
	"syscall"

	"github.com/martinelli-go/martinelli/actor/backoff"
)

// bucket is the storage of files that all silos share.
type bucket struct {
	mu      sync.Mutex
	objects map[string][]byte
}

func newBucket() *bucket { return &bucket{objects: map[string][]byte{}} }

// set stores an object, or deletes it if content is nil.
func (b *bucket) set(name string, content []byte) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.objects[name] = content
}

func (b *bucket) get(name string) []byte {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.objects[name]
}

// has reports whether any object contains a text.
func (b *bucket) has(text string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()

	for _, content := range b.objects {
		if bytes.Contains(content, []byte(text)) {
			return true
		}
	}

	return false
}

// uploads counts the objects that are as large as an upload. The silos keep small ones of their own.
func (b *bucket) uploads() (n int) {
	b.mu.Lock()
	defer b.mu.Unlock()

	for _, content := range b.objects {
		if len(content) == uploadSize {
			n++
		}
	}

	return n
}

// bucketClient is the files.Provider of one process. Its requests take time, and some lose their answers.
type bucketClient struct {
	w  *world
	of *place
}

func (c bucketClient) request(ctx context.Context, effect func()) error {
	if !backoff.Sleep(ctx, upTo(5*c.w.micros("latency-us"))) || c.of.dead.Load() {
		return cmp.Or(ctx.Err(), errCallerCrashed)
	}

	effect()
	if c.w.plan.On("files") && c.w.faulty.Err() == nil && oneIn(20) {
		return syscall.ECONNRESET
	}

	return nil
}

func (c bucketClient) Put(ctx context.Context, name string, content io.Reader, _ int64) error {
	all, err := io.ReadAll(content)
	if err != nil {
		return err
	}
	return c.request(ctx, func() { c.w.bucket.set(name, all) })
}

func (c bucketClient) Get(ctx context.Context, name string, offset int64) (io.ReadCloser, error) {
	var content []byte
	if err := c.request(ctx, func() { content = c.w.bucket.get(name) }); err != nil {
		return nil, err
	}
	if content == nil {
		return nil, fs.ErrNotExist
	}

	return io.NopCloser(bytes.NewReader(content[offset:])), nil
}

func (c bucketClient) Delete(ctx context.Context, name string) error {
	return c.request(ctx, func() { c.w.bucket.set(name, nil) })
}

func (bucketClient) KeepsDeleted(context.Context) (bool, error) { return false, nil }
