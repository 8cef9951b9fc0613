// A Redis module that stands in for the search module as the source of a migration. It has no indexes.
//
// It replicates its commands verbatim, and writes its arguments into every RDB file as the record of the definitions: an argument
// with a point is a double, one that begins with a digit is an integer, and any other is a string with a terminating zero.
//
// Without arguments, it has FT._LIST and FT.INFO instead, which describe the index `numbers` as Redis does.

#include <ctype.h>
#include <stdlib.h>
#include <string.h>

typedef void *Handle;

static int (*CreateCommand)(Handle, const char *, int (*)(Handle, Handle *, int), const char *, int, int, int);
static Handle (*CreateDataType)(Handle, const char *, int, void *);
static void (*SetModuleAttribs)(Handle, const char *, int, int);
static const char *(*StringPtrLen)(Handle, size_t *);
static void (*SaveStringBuffer)(Handle, const char *, size_t);
static void (*SaveUnsigned)(Handle, unsigned long);
static void (*SaveDouble)(Handle, double);
static int (*ReplicateVerbatim)(Handle);
static int (*ReplyWithCString)(Handle, const char *);
static int (*ReplyWithArray)(Handle, long);

enum { before_keys = 1, version = 23 };
static char **parts;

static void save(Handle file, int when) {
    for (char **part = parts; *part; part++) {
        if (strchr(*part, '.')) SaveDouble(file, atof(*part));
        else if (isdigit(**part)) SaveUnsigned(file, atol(*part));
        else SaveStringBuffer(file, *part, strlen(*part) + 1);
    }
}

static int replicate(Handle context, Handle *words, int count) {
    ReplicateVerbatim(context);
    return ReplyWithCString(context, "OK");
}

// A word such as *2 begins an array.
static int reply(Handle context, const char *text) {
    char *copy = strdup(text);
    for (char *word = strtok(copy, " "); word; word = strtok(NULL, " ")) {
        *word == '*' ? ReplyWithArray(context, atol(word + 1)) : ReplyWithCString(context, word);
    }
    free(copy);
    return 0;
}

static int list(Handle context, Handle *words, int count) { return reply(context, "*1 numbers"); }

static int describe(Handle context, Handle *words, int count) {
    return reply(context, "*4 index_definition *6 key_type HASH prefixes *1 h: default_score 1 "
                          "attributes *1 *6 identifier n attribute n type NUMERIC");
}

int RedisModule_OnLoad(Handle context, Handle *arguments, int count) {
    int (*find)(const char *, void *) = *(void **)context;
#define FIND(name) find("RedisModule_" #name, &name)
    FIND(CreateCommand), FIND(CreateDataType), FIND(SetModuleAttribs), FIND(StringPtrLen), FIND(SaveStringBuffer);
    FIND(SaveUnsigned), FIND(SaveDouble), FIND(ReplicateVerbatim), FIND(ReplyWithCString), FIND(ReplyWithArray);

    SetModuleAttribs(context, "search", 1, 1);
    parts = calloc(count + 1, sizeof *parts);
    for (int index = 0; index < count; index++) parts[index] = strdup(StringPtrLen(arguments[index], NULL));
    struct {
        unsigned long version;
        void *load, *save, *rewrite, *memory, *digest, *free, *load_auxiliary, *save_auxiliary;
        int when;
    } methods = {2, .save_auxiliary = save, .when = before_keys};
    CreateDataType(context, "ft_index0", version, &methods);
    const char *names[] = {"FT._CREATEIFNX", "FT._ALTERIFNX", "FT._DROPINDEXIFX", "FT._ALIASADDIFNX", "FT._ALIASDELIFX", "FT.ALIASUPDATE"};
    for (size_t index = 0; index < sizeof names / sizeof *names; index++) {
        if (CreateCommand(context, names[index], replicate, "write", 0, 0, 0)) return 1;
    }
    if (count) return 0;
    return CreateCommand(context, "FT._LIST", list, "readonly", 0, 0, 0) || CreateCommand(context, "FT.INFO", describe, "readonly", 0, 0, 0);
}
