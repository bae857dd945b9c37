// Package crashfs is an in-memory [vfs.FS] for testing storage code against crashes and disk faults.
//
// [Mem] tracks operations that were not fsynced, builds the images that a crash can leave, and injects faults.
package crashfs
