package settings

// MinBacklogPercent is the least unarchived WAL, as a share of the disk, that is worth discarding.
const MinBacklogPercent = 5
