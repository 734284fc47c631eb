//go:build unix

package firsthour

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const hasOfflineCopy = `indexedDB.databases().then((all) => all.some(({ name }) => /user(:|%3A)/.test(name)))`

// deleteAccount has a new user press the button, and searches the files of the running program. The other user stays.
func deleteAccount(s *shell, program, addr string, other *user) {
	t := s.t
	t.Log("a user deletes the account")
	cyd, photo := signIn(t, rand.Text(), addr), newPhoto(t) // Compression leaves random text as it is.
	cyd.adds("jam")
	cyd.attaches(photo)
	other.sees(cyd.name)
	other.waits(`document.querySelector("li:last-child img").naturalWidth`)
	traces := map[string]string{"name": cyd.name, "address": cyd.address, "photo": string(photo[len(photo)/2:][:32])}
	data := filepath.Join(s.dir, "data")

	newBackup := func() string {
		earlier := s.glob(backups)
		eventually(t, func() bool { return len(s.glob(backups)) >= len(earlier)+2 }) // the first of them may have begun earlier
		return slices.Max(s.glob(backups))
	}

	for _, dir := range []string{data, newBackup()} {
		require.EventuallyWithT(t, func(t *assert.CollectT) {
			require.ElementsMatch(t, []string{"name", "address", "photo"}, slices.Collect(maps.Keys(search(t, dir, traces))), dir)
		}, stepTime, time.Second)
	}

	t.Log("the first request is lost with its connection")
	cyd.waits(`WebSocket.prototype.send = new Proxy(WebSocket.prototype.send, {
		apply: (send, socket, [message]) => /"Delete"/.test(message) ? socket.close() : send.call(socket, message) })`)
	cyd.clicks("[popovertarget]")
	cyd.clicks("#account .danger")
	cyd.clicks("dialog .danger")
	cyd.sees("The server's answer was lost")
	cyd.shoots("delete-unknown")
	cyd.reloads()
	cyd.isInStep()
	cyd.sees("jam")
	cyd.waits(hasOfflineCopy)

	cyd.clicks("[popovertarget]")
	cyd.shoots("menu")
	cyd.clicks("#account .danger")
	cyd.shoots("delete")
	cyd.clicks("dialog .danger")
	cyd.waits(`document.querySelector("[name=name]")`)
	cyd.does(func(ctx context.Context) error { return cyd.page.Navigate(ctx, "http://"+addr+"/login/config") })
	cyd.waits(hasOfflineCopy + ".then((has) => !has)")
	other.waits(`/jam\s+Unknown user/.test(document.body.innerText)`)
	isErased := func(t *assert.CollectT) { require.Empty(t, search(t, data, traces)) }
	require.EventuallyWithT(t, isErased, 2*stepTime, time.Second)

	backup := newBackup()
	require.Empty(t, search(t, backup, traces))
	require.EventuallyWithT(t, isErased, stepTime, time.Second)
	require.Len(t, search(t, backup, map[string]string{"address": other.address}), 1, "the backup lacks the other user")

	s.run(program, "verify", backup)
}

// search returns the files below dir that have each text. It fails if the server removes a file meanwhile.
func search(t require.TestingT, dir string, texts map[string]string) map[string][]string {
	found := map[string][]string{}
	require.NoError(t, filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return err
		}

		b, err := os.ReadFile(path)
		if err == nil && strings.HasSuffix(path, ".sst") {
			b, err = withEntries(b)
		}

		for name, text := range texts {
			if bytes.Contains(b, []byte(text)) {
				found[name] = append(found[name], path)
			}
		}

		return err
	}))

	return found
}

// withEntries returns a table, followed by its uncompressed keys and values, including those that tombstones hide.
func withEntries(table []byte) ([]byte, error) {
	var options pebble.Options
	options.EnsureDefaults()
	r, err := sstable.NewMemReader(table, options.MakeReaderOptions())
	if err != nil {
		return nil, err
	}
	defer r.Close()

	it, err := r.NewIter(sstable.NoTransforms, nil, nil, sstable.AssertNoBlobHandles)
	if err != nil {
		return nil, err
	}

	all := slices.Clone(table)
	for kv := it.First(); kv != nil && err == nil; kv = it.Next() {
		var value []byte
		value, _, err = kv.Value(nil)
		all = append(append(all, kv.K.UserKey...), value...)
	}

	return all, errors.Join(err, it.Close())
}
