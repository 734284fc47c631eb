// Package baddisk cuts the power of a real file system, and changes bytes in files.
//
// integration/search/chaos and integration/life use it to see what silos keep after a power cut, and what they do with a damaged
// file.
package baddisk
