// kvctl: the operator's tool. The code is in `Administration`, so that it compiles in parallel with kvd.

import Administration
import Glibc

exit(administer(Array(CommandLine.arguments.dropFirst())))
