// Package patch creates a deterministic copy of Go's runtime from the installed source. It adds the file replay.go.txt, and edits
// single lines of other files so that they call it.
//
// The patch must leave the runtime's export data unchanged, because all other packages stay compiled against the original.
// Those data include line numbers and the indexes of symbols. So an edit adds no line, and each new function or variable
// has a go:linkname directive, which makes the linker find it by name and not by index.
//
// To support a new version of Go, change goVersion, and adapt the edits until the tests of package replay pass.
// Look for new uses of cheaprand and nanotime in the runtime too, and for new ways to allocate.
package patch

import (
	"crypto/sha256"
	_ "embed"
	"fmt"
	"go/version"
	"os"
	"path/filepath"
	"strings"
)

const goVersion = "go1.27"

//go:embed replay.go.txt
var addedFile string

// edit replaces a text that occurs count times in a file.
type edit struct {
	file, old, new string
	count          int
}

func replace(file, old, new string) edit { return edit{file, old, new, 1} }

// insert adds a statement after a text, on the same line.
func insert(file, after, statement string) edit {
	return replace(file, after, after+" "+statement+";")
}

// mapHeapFile replaces n new bytes of the heap, at v, by a cleared part of the file with the descriptor 3.
const mapHeapFile = `if offset, inFile := replayHeapOffset(n, vmaName); inFile { const shared, populate = 0x1, 0x8000; ` +
	`if p, _ := mmap(v, n, _PROT_READ|_PROT_WRITE, _MAP_FIXED|shared|populate, 3, offset); p != v { throw("cannot map the heap's file") }; ` +
	`memclrNoHeapPointers(v, n); return }`

// smallAllocation ends the signature of each allocator for one size class.
const smallAllocation = "needzero bool) unsafe.Pointer {"

var edits = []edit{
	// The patch is switched on before any package outside the runtime is initialized.
	replace("proc.go", "\tgcenable()", "\tgcenable(); replayInit()"),

	// The keys of the hash functions are drawn when the process starts, and must be the same each time.
	replace("rand.go", "globalRand.state.Init(*seed)", "clear(seed[:]); globalRand.state.Init(*seed)"),
	// Each thread has its own generator for maps and math/rand. Goroutines must use one that does not depend on their thread.
	insert("rand.go", "func rand() uint64 {", "if replayOn && getg() == getg().m.curg { return replayRand() }"),
	// How many maps are used before the test depends on its flags. That must not change the order of a global map.
	insert("rand.go", "func maps_rand() uint64 {", "if replayOn && !replaySeeded { return 0 }"),
	// Packages may use crypto/rand while they are initialized, before replay.Test can seed it. Only Linux asks the runtime for such bytes.
	insert("vgetrandom_linux.go", "func vgetrandom(p []byte, flags uint32) (ret int, supported bool) {", "if replayOn { return replayFill(p), true }"),
	// The seed chooses among the ready cases of a select, and orders the timers of one instant.
	replace("select.go", "cheaprandn(uint32(norder + 1))", "randn(uint32(norder + 1))"),
	replace("time.go", "t.rand = cheaprand()", "t.rand = uint32(rand())"),
	// Type assertions allocate their caches at random moments, which shifts later addresses.
	{"iface.go", "cheaprand()", "replayCacheRand()", 4},

	// The monitor thread preempts a goroutine that computes or stays in a system call for too much real time.
	insert("proc.go", "func retake(now int64) uint32 {", "if replayOn { return 0 }"),
	// Goroutines that have yielded get their turn by a counter that includes the start of the process.
	replace("proc.go", "pp.schedtick%61 == 0 && !sched.runq.empty()", "!sched.runq.empty() && replayGlobalTurn(pp)"),
	// A mutex changes the order of its waiters when one has waited for a millisecond of real time.
	insert("sema.go", "func internal_sync_nanotime() int64 {", "if b := getg().bubble; replayOn && b != nil { return b.now }"),
	// The collector is paced by real time, and cannot handle the spans that replayAlignHeap abandons.
	insert("mgc.go", "func gcStart(trigger gcTrigger) {", "if replayOn { return }"),
	insert("mgc.go", "func GC() {", "if replayOn { return }"),
	// Without a collector, a test that does not end would take all of the machine's memory.
	insert("mheap.go", "func (h *mheap) grow(npage uintptr) (uintptr, bool) {", "replayCheckMemory(npage * pageSize)"),
	// No memory is reused either, so huge pages save many page faults.
	replace("mheap.go", "h.pages.grow(v, nBase-v)", "h.pages.grow(v, nBase-v); if replayOn { sysHugePage(unsafe.Pointer(v), nBase-v) }"),
	// Memory that an earlier process has used can be cheaper still: see replay.HeapPool.
	insert("mem_linux.go", "func sysMapOS(v unsafe.Pointer, n uintptr, vmaName string) {", mapHeapFile),

	// The order of a map with pointers as keys depends on addresses. So the heap begins at a fixed address, and
	// is aligned again after the environment and the arguments have been copied into it. The first Getenv makes another copy.
	replace("malloc.go", "randomizeHeapBase = goexperiment", "randomizeHeapBase = false && goexperiment"),
	replace("runtime.go", "append([]string{}, envs...)", "replayCopy(envs)"),
	replace("runtime.go", "return append([]string{}, argslice...)", `if replayGetenv != nil { replayGetenv("PATH") }; return replayCopy(argslice)`),

	// The seed preempts goroutines at these operations, which nearly all concurrent code uses often.
	insert("malloc.go", "func newobject(typ *_type) unsafe.Pointer {", "replayStep()"),
	// For an object of up to 80 bytes, the compiler calls one of these functions instead of newobject. Mallocgc calls them too.
	{"malloc_generated.go", smallAllocation, smallAllocation + " if replaySeeded { replaySmallAllocation() };", 15},
	insert("malloc.go", "size < uintptr(len(mallocNoScanTable)) {", "if replaySeeded { replayInMallocgc = true }"),
	insert("chan.go", "func chansend(c *hchan, ep unsafe.Pointer, block bool, callerpc uintptr) bool {", "replayStep()"),
	insert("chan.go", "func closechan(c *hchan) {", "replayStep()"),
	insert("select.go", "nsends, nrecvs int, block bool) (int, bool) {", "replayStep()"),
}

// Write reads the runtime of a toolchain, such as "go1.27.1", from the directory source. It writes the files that differ into the
// new directory target, and returns a digest of the patch. It fails if the patch does not apply.
func Write(toolchain, source, target string) (digest string, err error) {
	if release, _, _ := strings.Cut(toolchain, " "); version.Lang(release) != goVersion {
		return "", fmt.Errorf("the runtime patch is for %s, and this is %s", goVersion, toolchain)
	}

	files := map[string]string{"replay.go": addedFile}
	for _, e := range edits {
		if files[e.file] == "" {
			text, err := os.ReadFile(filepath.Join(source, e.file))
			if err != nil {
				return "", err
			}
			files[e.file] = string(text)
		}

		if n := strings.Count(files[e.file], e.old); n != e.count {
			return "", fmt.Errorf("the runtime patch does not fit %s: %s contains %q %d times instead of %d", toolchain, e.file, e.old, n, e.count)
		}

		files[e.file] = strings.ReplaceAll(files[e.file], e.old, e.new)
	}

	if err := os.Mkdir(target, 0o700); err != nil {
		return "", err
	}

	for name, text := range files {
		if err := os.WriteFile(filepath.Join(target, name), []byte(text), 0o600); err != nil {
			return "", err
		}
	}

	return fmt.Sprintf("%x", sha256.Sum256(fmt.Append(nil, addedFile, edits))), nil
}
