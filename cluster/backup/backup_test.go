package backup

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/grains/wire"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

type files = map[string][]byte

// write makes a backup, on a base unless that is empty.
func write(t *testing.T, dir, base string, all files) *Manifest {
	var on *Chain
	if base != "" {
		on = must(Open(base))
	}

	w := must(CreateOn(dir, on))
	for _, name := range []string{Ledger, Variables, Streams} {
		if name != Streams || all[name] != nil {
			require.NoError(t, w.Write(name, func(to io.Writer) error {
				_, err := to.Write(all[name])
				return err
			}))
		}
	}

	require.NoError(t, w.Finish(Manifest{Cluster: "ours"}))
	return must(Read(dir))
}

func requireRestores(t *testing.T, dir string, want files) {
	data := t.TempDir()
	must(Prepare(dir, data))
	m := must(Verify(Pending(data)))
	require.Equal(t, 1, m.Format)
	require.Equal(t, want[Streams] != nil, m.HasStreams())
	require.NotRegexp(t, "base|changes", string(must(os.ReadFile(filepath.Join(Pending(data), manifestFile)))))

	for name, b := range want {
		require.True(t, bytes.Equal(b, must(os.ReadFile(filepath.Join(Pending(data), name)))), name)
	}
}

// send passes a file from a silo to an administrator, and returns how many bytes that takes.
func send(t *testing.T, name string, base, file []byte) (sent int) {
	s := NewSender(name)
	r := NewReceiver(name, bytes.NewReader(base))
	var got, wanted []byte
	for rest := bytes.NewBuffer(file); ; {
		more := rest.Next(100_000)
		data, hashList := s.Next(wanted, more, rest.Len() == 0)
		next, wants, err := r.Next(data, hashList)
		require.NoError(t, err)
		got = append(got, next...)
		wanted = wants
		sent = sent + len(data) + len(hashList)
		if rest.Len()+len(hashList) == 0 {
			require.True(t, bytes.Equal(file, got), name)
			return sent
		}
	}
}

func appendState(b []byte, i int, value []byte) []byte {
	var body []byte
	for at, text := range [][]byte{[]byte("a.Kind"), fmt.Appendf(nil, "%07d", i), value} {
		body = protowire.AppendBytes(protowire.AppendTag(body, []protowire.Number{1, 2, 5}[at], protowire.BytesType), text)
	}
	return protowire.AppendBytes(append(b, 4), body)
}

// filesOf has a record in each file for each value that is not nil.
func filesOf(values [][]byte) files {
	all := files{Ledger: []byte("martinelli ledger 6\n"), Streams: []byte("martinelli streams 1\n")}
	entry := func(seq int, data []byte) {
		all[Streams] = protowire.AppendBytes(append(binary.AppendUvarint(all[Streams], uint64(seq)), 0, 1, 's', 0), data)
	}
	for i, v := range values {
		if i%1000 == 0 {
			entry(0, fmt.Appendf(nil, `{"config":{"name":"s%07d"}}`, i))
		}

		if v != nil {
			all[Ledger], all[Variables] = appendState(all[Ledger], i, v), AppendRecord(all[Variables], wire.NewID("v", fmt.Sprint(i)), v)
			entry(i%1000+1, v)
		}
	}

	return all
}

func TestAChainCostsWhatHasChanged(t *testing.T) {
	t.Parallel()

	random := rand.New(rand.NewPCG(1, 2))
	values := make([][]byte, 10_000)
	value := func() []byte { return fmt.Appendf(nil, "%*d", 150+random.IntN(100), random.Uint64()) }
	for i := range values {
		values[i] = value()
	}

	values[9000] = bytes.Repeat([]byte("long"), window/2)
	base := t.TempDir()
	before := filesOf(values)
	write(t, base, "", before)

	for round := range 3 {
		clear(values[round*2000+500:][:1000]) // more than a window
		for range 100 {
			values[random.IntN(len(values))] = value()
		}

		dir := t.TempDir()
		now := filesOf(values)
		m := write(t, dir, base, now)
		require.Equal(t, 2, m.Format, "earlier releases refuse it")

		for name, file := range now {
			sent := send(t, name, before[name], file)
			t.Logf("%s: %d bytes, %d stored, %d sent", name, len(file), m.Changes[name].Size, sent)
			require.Less(t, m.Changes[name].Size, int64(100*250), name)
			require.Less(t, sent, len(file)/5, name)
		}

		requireRestores(t, dir, now)
		base = dir
		before = now
	}
}

// Records are repeated, out of order, cut off, or no records at all. Events come and go.
func TestAnyBytesComeBack(t *testing.T) {
	t.Parallel()

	random := rand.New(rand.NewPCG(3, 4))
	base := ""
	before := files{}
	for round := range 20 {
		now := filesOf(nil)
		for range random.IntN(100) {
			i := random.IntN(3)
			value := make([]byte, 1500*random.IntN(4))
			now[Ledger], now[Variables] = appendState(now[Ledger], i, value), AppendRecord(now[Variables], wire.NewID("v", fmt.Sprint(i)), value)
			now[Streams] = binary.BigEndian.AppendUint64(now[Streams], random.Uint64()>>random.IntN(64))
		}

		now[Ledger] = now[Ledger][:random.IntN(len(now[Ledger]))]
		if round%3 == 0 {
			now[Variables] = append(now[Variables], now[Streams]...)
			delete(now, Streams)
		}

		dir := t.TempDir()
		write(t, dir, base, now)
		requireRestores(t, dir, now)

		for name, file := range now {
			send(t, name, before[name], file)
		}

		base = dir
		before = now
	}
}

func TestKeysSortAsTheirTexts(t *testing.T) {
	t.Parallel()

	var keys [][]byte
	for _, text := range []string{"", "\x00", "\x00\xff", "\x01", "\x02", "a", "a\x00", "ab"} {
		for _, n := range []uint64{0, 1, 255, 256, 1 << 63} {
			keys = append(keys, appendKeyNumber(appendKeyText(nil, []byte(text)), n))
		}
	}

	require.True(t, slices.IsSortedFunc(keys, bytes.Compare))
}

func TestTheStepsKeepTheirForm(t *testing.T) {
	t.Parallel()

	read := func(changes string) ([]byte, error) {
		return io.ReadAll(&patchReader{changes: bufio.NewReader(strings.NewReader(changes)), base: strings.NewReader("abcdef")})
	}
	require.Equal(t, "abXYZde", string(must(read("\x08\x0eXYZ\x05\x08"))))

	for _, wrong := range []string{"\x1c", "\x1d", "\x0eX", "\x07"} {
		_, err := read(wrong)
		require.ErrorIs(t, err, errBaseMismatch)
	}

	m := Manifest{Cluster: "c", Files: map[string]File{Ledger: {1, "l"}, Variables: {2, "v"}}, Streams: File{3, "s"}}
	require.Equal(t, fmt.Sprintf("%x", sha256.Sum256([]byte("c l v s\n"))), m.identity())
}

func TestAReceiverTakesOnlyWhatWasOutlined(t *testing.T) {
	t.Parallel()

	_, hashList := NewSender(Ledger).Next(nil, []byte("right"), true)
	r := NewReceiver(Ledger, strings.NewReader(""))
	_, _, err := r.Next(nil, hashList[:len(hashList)-1])
	require.ErrorIs(t, err, errHashList)

	_, _, err = r.Next(nil, hashList)
	require.NoError(t, err)
	_, _, err = r.Next([]byte("wrong"), nil)
	require.ErrorIs(t, err, errHashList)
}

func few(text string) files { return filesOf([][]byte{[]byte("same"), []byte(text)}) }

func TestABrokenChainIsRefused(t *testing.T) {
	t.Parallel()

	type path = func(string) string
	spoil := func(name string) func(*testing.T, path) error {
		return func(_ *testing.T, at path) error {
			b := must(os.ReadFile(at(name)))
			b[len(b)-1] ^= 1
			return os.WriteFile(at(name), b, 0o600)
		}
	}

	for says, harm := range map[string]func(*testing.T, path) error{
		"mon holds no backup":                             func(_ *testing.T, at path) error { return os.RemoveAll(at("mon")) },
		"tue is not a complete backup: streams.changes":   func(_ *testing.T, at path) error { return os.Remove(at("tue/streams.changes")) },
		"mon is not a complete backup: ledger":            spoil("mon/ledger"),
		"tue is not a complete backup: variables.changes": spoil("tue/variables.changes"),
		"wed is not a complete backup: ledger.changes":    spoil("wed/ledger.changes"),
		"mon holds another backup": func(t *testing.T, at path) error {
			err := os.RemoveAll(at("mon"))
			write(t, at("mon"), "", few("c"))
			return err
		},
		"tue holds another backup": func(_ *testing.T, at path) error { // with the same contents, and itself as its base
			return errors.Join(os.RemoveAll(at("tue")), os.CopyFS(at("tue"), os.DirFS(at("wed"))))
		},
	} {
		root, data := t.TempDir(), t.TempDir()
		at := func(name string) string { return filepath.Join(root, name) }
		write(t, at("mon"), "", few("a"))
		write(t, at("tue"), at("mon"), few("b"))
		write(t, at("wed"), at("tue"), few("b"))
		require.NoError(t, harm(t, at))

		_, err := Verify(at("wed"))
		require.ErrorContains(t, err, says)
		require.Equal(t, !strings.HasPrefix(says, "wed"), errors.Is(err, ErrBase), says)

		_, err = Prepare(at("wed"), data)
		require.ErrorContains(t, err, says)
		require.NoDirExists(t, Pending(data))
	}
}

func TestABaseThatChangesMeanwhileIsRefused(t *testing.T) {
	t.Parallel()

	base := t.TempDir()
	write(t, base, "", few("a"))
	w := must(CreateOn(t.TempDir(), must(Open(base))))
	require.NoError(t, os.WriteFile(filepath.Join(base, Ledger), few("b")[Ledger], 0o600))
	require.ErrorAs(t, w.Write(Ledger, func(io.Writer) error { return nil }), new(*Damaged))
}

func TestBackupsAreMovedAndLinked(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("symbolic links need a privilege")
	}

	t.Chdir(t.TempDir())
	write(t, "here/full/mon", "", few("a"))
	require.NoError(t, os.Symlink("here/full/mon", "latest"))
	write(t, "here/tue", "latest", few("b"))
	require.NoError(t, errors.Join(os.Rename("here", "there"), os.Remove("latest"), os.Symlink("there/tue", "latest")))
	requireRestores(t, "latest", few("b"))
}

// It measures the heap, so it runs alone.
func TestMemoryStaysFlat(t *testing.T) {
	const chunks, each = 100, 1000 // 22 MB
	chunk := func(at int) (b []byte) {
		if at == 0 {
			return filesOf(nil)[Ledger]
		}

		for i := 0; i < each && at < chunks; i++ {
			b = appendState(b, at*each+i, make([]byte, 200))
		}

		return b
	}

	heap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}

	base := t.TempDir()
	var all []byte
	for at := range chunks {
		all = append(all, chunk(at)...)
	}

	write(t, base, "", files{Ledger: all})
	on := must(Open(base))
	old := must(on.File(Ledger))
	defer old.Close()

	s := NewSender(Ledger)
	r := NewReceiver(Ledger, old)
	require.NoError(t, must(CreateOn(t.TempDir(), on)).Write(Ledger, func(to io.Writer) (err error) {
		var file, wanted []byte
		var early int64
		for at := range chunks + 2 {
			file, wanted, err = r.Next(s.Next(wanted, chunk(at), at >= chunks))
			must(to.Write(must(file, err)))

			switch at {
			case chunks / 10:
				early = heap()
			case chunks - 1:
				require.Less(t, heap()-early, int64(1<<20))
			}
		}

		return nil
	}))
}

func TestARecordThatBreaksOffNamesTheCause(t *testing.T) {
	t.Parallel()

	record := AppendRecord(nil, wire.NewID("kind", "key"), []byte("state"))
	cause := errors.New("the silo is gone")
	for n := 1; n < len(record); n++ {
		_, err := ReadRecord(bufio.NewReader(io.MultiReader(bytes.NewReader(record[:n]), iotest.ErrReader(cause))))
		require.ErrorIs(t, err, cause)
		_, err = ReadRecord(bufio.NewReader(bytes.NewReader(record[:n])))
		require.ErrorIs(t, err, io.ErrUnexpectedEOF)
	}
}
