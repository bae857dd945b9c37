package typecheck

import _ "github.com/connectraft/connect/internal/test/envtest" // clears the user's settings
