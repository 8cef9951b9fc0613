// The counter program (see __init__.py) for hiredis, which has only a plain client.
#include <hiredis/hiredis.h>
#include <stdio.h>
#include <stdlib.h>

int main(int count, char **arguments) {
    if (count < 3) {
        printf("%d.%d.%d\n", HIREDIS_MAJOR, HIREDIS_MINOR, HIREDIS_PATCH);
        return 0;
    }
    setvbuf(stdout, NULL, _IOLBF, 0);
    redisContext *client = redisConnect("127.0.0.1", atoi(arguments[2]));
    for (redisReply *reply; (reply = redisCommand(client, "INCR counter")); freeReplyObject(reply)) {
        if (reply->type == REDIS_REPLY_INTEGER) printf("%lld\n", reply->integer);
        else printf("error %s\n", reply->str);
    }
    printf("error %s\n", client->errstr);
    return 1;
}
