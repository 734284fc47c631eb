// Package mixedfields tests variables whose elements have other fields, or another type, in two builds that run side by side.
package mixedfields
