// Package placement tests, in simulated time, that the placement of grains follows their transactions.
package placement
