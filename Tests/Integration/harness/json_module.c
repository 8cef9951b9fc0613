// A Redis module that stands in for a JSON module. It keeps a document's text as it is, and replicates writes verbatim.
//
// Its rules are nobody's, so that replaying a write gives other data: JSON.SET ignores its path, and JSON.NUMINCRBY stores how often
// it was called. Like a search module without indexes, it writes the number 0 into every RDB file. With any argument, it also
// writes a record like that of one spell-check dictionary.

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

typedef void *Handle;

static int (*CreateCommand)(Handle, const char *, int (*)(Handle, Handle *, int), const char *, int, int, int);
static Handle (*CreateDataType)(Handle, const char *, int, void *);
static void (*SetModuleAttribs)(Handle, const char *, int, int);
static Handle (*OpenKey)(Handle, Handle, int);
static void (*CloseKey)(Handle);
static int (*DeleteKey)(Handle);
static char *(*ModuleTypeGetValue)(Handle);
static int (*ModuleTypeSetValue)(Handle, Handle, char *);
static const char *(*StringPtrLen)(Handle, size_t *);
static char *(*LoadStringBuffer)(Handle, size_t *);
static void (*SaveStringBuffer)(Handle, const char *, size_t);
static unsigned long (*LoadUnsigned)(Handle);
static void (*SaveUnsigned)(Handle, unsigned long);
static void (*Free)(void *);
static int (*ReplicateVerbatim)(Handle);
static int (*ReplyWithCString)(Handle, const char *);

enum { reading = 1, writing = 2, before_keys = 1 };
static Handle type;

static char *load(Handle file, int version) {
    size_t count;
    char *bytes = LoadStringBuffer(file, &count), *text = strndup(bytes, count);
    Free(bytes);
    return text;
}

static void save(Handle file, const char *text) { SaveStringBuffer(file, text, strlen(text)); }
static int load_index_count(Handle file, int version, int when) { return LoadUnsigned(file) != 0; }
static void save_index_count(Handle file, int when) { SaveUnsigned(file, 0); }
static void save_dictionary_count(Handle file, int when) { SaveUnsigned(file, 1); }

// Without text, it deletes the key.
static int store(Handle context, Handle name, const char *text) {
    Handle key = OpenKey(context, name, writing);
    text ? ModuleTypeSetValue(key, type, strdup(text)) : DeleteKey(key);
    CloseKey(key);
    ReplicateVerbatim(context);
    return ReplyWithCString(context, "OK");
}

static int set(Handle context, Handle *words, int count) { return store(context, words[1], StringPtrLen(words[count - 1], NULL)); }
static int delete(Handle context, Handle *words, int count) { return store(context, words[1], NULL); }

static int increment(Handle context, Handle *words, int count) {
    static long calls;
    char text[32];
    snprintf(text, sizeof text, "[%ld]", ++calls);
    return store(context, words[1], text);
}

static int get(Handle context, Handle *words, int count) {
    Handle key = OpenKey(context, words[1], reading);
    ReplyWithCString(context, key ? ModuleTypeGetValue(key) : "");
    CloseKey(key);
    return 0;
}

int RedisModule_OnLoad(Handle context, Handle *arguments, int count) {
    int (*find)(const char *, void *) = *(void **)context;
#define FIND(name) find("RedisModule_" #name, &name)
    FIND(CreateCommand), FIND(CreateDataType), FIND(SetModuleAttribs), FIND(OpenKey), FIND(CloseKey), FIND(DeleteKey);
    FIND(ModuleTypeGetValue), FIND(ModuleTypeSetValue), FIND(StringPtrLen), FIND(LoadStringBuffer), FIND(SaveStringBuffer);
    FIND(LoadUnsigned), FIND(SaveUnsigned), FIND(Free), FIND(ReplicateVerbatim), FIND(ReplyWithCString);

    SetModuleAttribs(context, "ReJSON", 1, 1);
    struct {
        unsigned long version;
        void *load, *save, *rewrite, *memory, *digest, *free, *load_auxiliary, *save_auxiliary;
        int when;
    } methods = {2, load, save, NULL, NULL, NULL, free, load_index_count, save_index_count, before_keys};
    type = CreateDataType(context, "ReJSON-RL", 3, &methods);
    methods.save_auxiliary = save_dictionary_count;
    if (count > 0) CreateDataType(context, "scdtype00", 1, &methods);
    return CreateCommand(context, "json.set", set, "write", 1, 1, 1) || CreateCommand(context, "json.del", delete, "write", 1, 1, 1) ||
           CreateCommand(context, "json.numincrby", increment, "write", 1, 1, 1) ||
           CreateCommand(context, "json.get", get, "readonly", 1, 1, 1);
}
