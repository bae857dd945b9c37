package node

import "time"

// DelayAppends makes each append to a node's log take d longer. Unlike DelaySyncs, it really waits.
func DelayAppends(o *Options, d time.Duration) { o.logDelay = d }
