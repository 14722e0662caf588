"""Works out the status of tasks, of the merge queue and of the usage. The page and the commands share these words."""
