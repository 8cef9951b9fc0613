// kvctl: the operator's tool. All of it is in `Administration`, which is compiled while kvd is.

import Administration
import Glibc

exit(administer(Array(CommandLine.arguments.dropFirst())))
