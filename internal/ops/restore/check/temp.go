package check

import "time"

const maxAgeTemp = 5 * time.Minute
