# Pure parsers for the formats of disk files; see README.md.
blixard_library(formats)
