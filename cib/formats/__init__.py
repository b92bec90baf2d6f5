"""Reading and writing the formats that all tools share: XML, YAML, durations, schemas and secrets."""
