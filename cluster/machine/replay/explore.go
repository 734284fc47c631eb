package replay

// The protocol between "martinelli test" and graintest.Explore in the processes that it starts.
const (
	// SeedVariable is the environment variable with the one seed that Explore runs, or with ListOnly.
	SeedVariable = "MARTINELLI_TEST_SEED"
	// ListOnly makes Explore print its Announcement, and skip the rest of the test.
	ListOnly = "list"
	// Announcement is the format of the line that Explore prints first, with the test's name and its number of seeds.
	Announcement = "graintest: exploring %q with %d seeds\n"
	// NoFaults is part of a line that Explore prints if it was asked to inject faults, but has injected none.
	NoFaults = "no fault was injected: use at least two silos, and let the program take some seconds"
	// StepsPrefix begins the line that Explore prints last in a process that is [Exact]. The number of Steps follows.
	StepsPrefix = "graintest: steps "
)
