# Written by './shards 1'. Run that again after you change nodes.yaml.
