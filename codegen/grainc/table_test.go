package main

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// rows says which packages of the tables of refusals and warnings show which row of the tables of doc.go; a row
// is named by how it begins.
var rows = map[string][]string{
	"a method without context":      {"nocontext", "noerror", "resultorder", "tworesults", "variadic", "unexportedmethod"},
	"a stream without errors":       {"streams"},
	"a client-streaming or":         {"grpcstreams"},
	"an observer interface whose":   {"observers"},
	"a channel, function":           {"channel", "function", "anything", "complexnumber", "pointers", "badstate", "badevent", "errorstruct"},
	"a grain reference":             {"reference", "embeddedreference"},
	"a struct with unexported":      {"lost", "foreignlost", "mutex", "protovalue"},
	"a type that encodes itself":    {"marshalers"},
	"grains.Unknown that":           {"unknown"},
	"a struct without a name":       {"anonymous"},
	"a type of another package":     {"hiddenelsewhere", "elsewhere"},
	"a float, pointer":              {"floatkey", "elements", "floatnode", "families"},
	"an error or a protobuf":        {"records"},
	"a key that is no":              {"badkey", "elements"},
	"keys of two types":             {"twokeys"},
	"a generic grain interface":     {"generic", "genericimpl", "instance"},
	"GetX of an interface":          {"notkeyed"},
	"two implementations":           {"twoimpls"},
	"grains.Implements of what":     {"nograin", "hiddenelsewhere", "pointertograin"},
	"grains.Implements as a":        {"implements"},
	"an implementation that lacks":  {"lacking"},
	"OnActivate or OnDeactivate":    {"lifecycle"},
	"HandOver or TakeOver":          {"handsover"},
	"a method Key, or a field":      {"ownkey"},
	"other steps in a version":      {"sagasteps", "sagachildren"},
	"a step that is a function":     {"sagas"},
	"other loops in a version":      {"sagaloops"},
	"txn.Ref with another":          {"sagarefs"},
	"a saga that is made after":     {"sagarefs"},
	"txn.Dependency of a type":      {"sagadependencies"},
	"an Await with a Timeout":       {"ignoredtimeouts"},
	"a txn.State inside":            {"hiddenstate", "hiddensaved", "instance"},
	"a constructor that":            {"constructor", "constructorvariadic"},
	"parameters of constructors":    {"constructorparams"},
	"a variable, node or rule":      {"names", "families"},
	"a store of files whose":        {"stores"},
	"a room whose value":            {"rooms"},
	"flow.All that is not":          {"misplacedall"},
	"a sum, count, average":         {"merged"},
	"a key of a Join that":          {"newpointers"},
	"a variable in builds that":     {"constrainedmigration"},
	"an inner node":                 {"captures"},
	"a function of a graph":         {"captures"},
	"a changed type of a locked":    {"changes", "renamedtype", "renamedtypes"},
	"a changed key of":              {"keys"},
	"an old name that":              {"changes", "renames"},
	"//grain: or //crdt: with":      {"directive", "directivesofmethods", "spelling", "latticespelling", "latticemarks"},
	"//grain:reminder above":        {"reminder"},
	"//grain:durable with":          {"durable"},
	"//grain:timeout or":            {"limits"},
	"//grain:subscribe with":        {"subscribe"},
	"a stream's name":               {"streamnames"},
	"//grain:oneway with":           {"directivesofmethods", "streams"},
	"//grain:ordered with":          {"ordered"},
	"//grain:pipelined above":       {"pipelined"},
	"//grain:worker above":          {"worker"},
	"//grain:indexed above":         {"indexed"},
	"//grain:place with":            {"place", "placement"},
	"//grain:group with":            {"group", "regroups"},
	"a version that is no":          {"directivesofmethods", "expiry"},
	"//crdt:lattice above":          {"latticemarks"},
	"a field of a lattice":          {"latticefields", "latticefieldnames", "latticegone", "latticeparts"},
	"a tag crdt:":                   {"latticetags"},
	"a lattice that contains":       {"latticecycle"},
	"a lattice of one's own":        {"ownlattices", "nodecoder", "latticenoeffect"},
	"a method by hand":              {"latticemethods"},
	"a name of the package":         {"taken", "latticenames"},
	"a name of the generated":       {"generatednames"},
	"variable.Replicas":             {"replicas"},
	"variable.Global":               {"globaltypes"},
	"an invariant or a trigger":     {"globalrules"},
	"a variable that becomes":       {"globalchanged"},
	"variable.MergeFields":          {"mergingtypes", "mergingchanged"},
	"a map that gains":              {"mergingchanged"},
	"what the compiler refuses":     {"typeerror", "syntax"},
	"a context from outside":        {"contexts"},
	"a goroutine that makes calls":  {"goroutines"},
	"a Timeout on txn.Children":     {"childtimeouts"},
	"the Round of a signal":         {"foreignrounds"},
	"a function of grains.Parallel": {"parallelfields"},
	"Key or GrainID in a":           {"keyinconstructor"},
	"a readonly method":             {"readonlywrites"},
	"another name in JSON":          {"jsonname"},
	"parameters that have changed":  {"places"},
	"an exported constructor":       {"exportedconstructor"},
	"a lock file that is gone":      nil, // TestLockFileThatIsGone
	"a changed type of a variable":  nil, // TestTableOfChanges
	"an integer with fewer bits":    nil, // TestTableOfChanges
	"something stored that is no":   nil, // TestTableOfChanges
	"arguments of a durable":        nil, // TestEveryMessageHasACase
	"a migration of a variable":     nil, // TestEveryMessageHasACase
	"a migration that would never":  nil, // TestEveryMessageHasACase

	"another kind for grains that store anything": nil, // TestTableOfChanges
	"another kind for grains that store nothing":  {"renamedinterface"},
}

// The tables of the documentation list all that is refused or warned of, and nothing else.
func TestTablesAreComplete(t *testing.T) {
	t.Parallel()

	doc := read(t, "doc.go")
	_, tables, found := strings.Cut(doc, "// # What it refuses\n")
	require.True(t, found)

	shown := map[string]bool{}
	for line := range strings.Lines(tables) {
		row, isRow := strings.CutPrefix(strings.TrimRight(line, "\n"), "//\t")
		if !isRow || strings.HasPrefix(row, " ") {
			continue
		}

		var names []string
		for begins := range rows {
			if strings.HasPrefix(row, begins) {
				names = append(names, begins)
			}
		}

		require.Len(t, names, 1, "row %q of doc.go is to be shown by packages, in rows", row)
		require.False(t, shown[names[0]], row)
		shown[names[0]] = true
	}

	var cases, listed []string
	for begins, names := range rows {
		require.True(t, shown[begins], "doc.go has no row that begins %q", begins)
		listed = append(listed, names...)
	}

	for _, r := range slices.Concat(refusals, latticeRefusals, warnings, changes) {
		cases = append(cases, r.name)
	}

	slices.Sort(listed)
	require.ElementsMatch(t, cases, slices.Compact(listed))
}
