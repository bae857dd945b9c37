// Package everything tests all features in combination, on real processes. It contains only tests.
//
// TestEverything takes these steps under load, and oracles_test.go lists the guarantees that it checks:
//
//  1. Three nodes bootstrap on the commit -everything.release. All upgrade, roll back under upgrade.hold, and upgrade again. Two
//     switch to disk storage.
//  2. Each of -everything.rounds injects all faults, in random order.
//  3. The upgrade is finalized, and version 2 of the service builds an index.
//  4. The inspection commands run, and the backup is restored.
//  5. Two nodes are rolled back to older copies of their directories, which the third node and a continuous backup must notice.
//
// It does not cover server.OnDisk, network faults, power cuts or the Redis port.
package everything
