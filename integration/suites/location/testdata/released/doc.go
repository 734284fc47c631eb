// Package released is a program that was written for one silo, against release 0.5. Its generated code and its lock file are
// those of that release: do not generate them again.
package released
