// Package question preserves the type of the deprecated field node.Options.Questions, whose import path is part of the released API.
package question

// Exchange is a placeholder. The node uses peerrpc.Exchange.
type Exchange struct{}
