/* RESP2. A connection has one command with the service at a time, which keeps a
 * pipeline in order; batching happens across connections. */
#define _GNU_SOURCE
#include <string.h>
#include <strings.h>

#include "env.h"
#include "net.h"

#define MAX_LINE (64 << 10)
#define MAX_ARGS 4096
#define MAX_COMMAND (4 << 20)

typedef enum { PARSED, INCOMPLETE, MALFORMED } Parse;

typedef struct {
    Slice args[MAX_ARGS];
    int count;
} Command;

static const struct {
    const char *name;
    Op op;
    int min_args, max_args;
} COMMANDS[] = {
    {"GET", OP_GET, 2, 2},       {"SET", OP_SET, 3, 3},   {"DEL", OP_DEL, 2, MAX_ARGS},
    {"APPEND", OP_APPEND, 3, 3}, {"INCR", OP_INCR, 2, 2},
};

static bool more_to_dispatch;

static Parse parse_line(Slice *in, Slice *line)
{
    const char *end = memchr(in->data, '\n', MIN(in->len, MAX_LINE));
    if (!end)
        return in->len < MAX_LINE ? INCOMPLETE : MALFORMED;
    *line = take(in, end - in->data);
    take(in, 1);
    if (line->len && end[-1] == '\r')
        line->len--;
    return PARSED;
}

static Parse parse_size(Slice *in, char marker, long long limit, long long *size)
{
    Slice line;
    Parse result = parse_line(in, &line);
    if (result != PARSED)
        return result;
    bool ok = take_int(&line, 1) == (u64)marker && parse_int(line, size);
    return ok && *size >= 0 && *size <= limit ? PARSED : MALFORMED;
}

static Parse parse_inline(Slice *in, Command *command)
{
    Slice line;
    Parse result = parse_line(in, &line);
    while (result == PARSED && line.len) {
        const char *space = memchr(line.data, ' ', line.len);
        Slice word = take(&line, space ? (size_t)(space - line.data) : line.len);
        take(&line, space != NULL);
        if (command->count == MAX_ARGS)
            return MALFORMED;
        if (word.len)
            command->args[command->count++] = word;
    }
    return result;
}

static Parse parse_command(Slice *in, Command *command)
{
    command->count = 0;
    if (in->len == 0 || in->data[0] != '*')
        return parse_inline(in, command);
    long long count = 0, size = 0, room = MAX_COMMAND;
    Parse result = parse_size(in, '*', MAX_ARGS, &count);
    while (result == PARSED && command->count < count) {
        if ((result = parse_size(in, '$', room, &size)) != PARSED)
            break;
        room -= size;
        command->args[command->count++] = take(in, size);
        Slice end = take(in, 2);
        result = end.bad ? INCOMPLETE : memcmp(end.data, "\r\n", 2) ? MALFORMED : PARSED;
    }
    return result;
}

static bool is_named(const Command *command, const char *name)
{
    Slice word = command->args[0];
    return word.len == strlen(name) && strncasecmp(word.data, name, word.len) == 0;
}

static void run(Service *s, Conn *c, const Command *command)
{
    static const char ARITY[] = "-ERR wrong number of arguments\r\n";
    if (is_named(command, "PING")) {
        if (command->count == 2) {
            buf_printf(&c->out, "$%zu\r\n", command->args[1].len);
            buf_add(&c->out, command->args[1].data, command->args[1].len);
            buf_printf(&c->out, "\r\n");
        } else {
            buf_printf(&c->out, "%s", command->count == 1 ? "+PONG\r\n" : ARITY);
        }
        return;
    }
    for (size_t i = 0; i < sizeof COMMANDS / sizeof *COMMANDS; i++) {
        if (!is_named(command, COMMANDS[i].name))
            continue;
        if (command->count < COMMANDS[i].min_args || command->count > COMMANDS[i].max_args) {
            buf_printf(&c->out, "%s", ARITY);
            return;
        }
        Buf encoded = {0};
        buf_int(&encoded, COMMANDS[i].op, 1);
        for (int arg = 1; arg < command->count; arg++)
            buf_blob(&encoded, command->args[arg]);
        service_submit(s, c->serial * MAX_CONNS + (c - conns), view(&encoded));
        buf_free(&encoded);
        c->busy = true;
        return;
    }
    buf_printf(&c->out, "-ERR unknown command\r\n");
}

void client_reply(u64 client, Slice reply)
{
    Conn *c = &conns[client % MAX_CONNS];
    if (c->serial != client / MAX_CONNS)
        return; /* it has gone */
    buf_add(&c->out, reply.data, reply.len);
    c->busy = false;
    more_to_dispatch |= c->in.len > 0;
}

void clients_dispatch(Service *s)
{
    static Command command;
    more_to_dispatch = false;
    for (Conn *c = conns; c < conns + conn_end; c++) {
        while (c->kind == CLIENT && c->in.len && !c->busy && c->out.len < MAX_BACKLOG) {
            Slice in = view(&c->in);
            Parse result = parse_command(&in, &command);
            if (result == INCOMPLETE && !c->at_eof)
                break;
            if (result == MALFORMED)
                buf_printf(&c->out, "-ERR Protocol error\r\n");
            if (result != PARSED) {
                c->at_eof = true;
                buf_free(&c->in);
                break;
            }
            if (command.count)
                run(s, c, &command);
            buf_consume(&c->in, c->in.len - in.len);
        }
    }
}

bool clients_flush(void)
{
    for (Conn *c = conns; c < conns + conn_end; c++) {
        if (c->kind != CLIENT)
            continue;
        bool was_full = c->out.len >= MAX_BACKLOG;
        conn_write(c);
        more_to_dispatch |= was_full && c->out.len < MAX_BACKLOG;
        /* A client that has only shut down its sending side is still owed replies. */
        if (c->broken || (c->at_eof && !c->busy && !c->in.len && !c->out.len))
            conn_close(c);
    }
    return more_to_dispatch;
}
