// Keeps the values of PUT in memory, and returns them for GET.
import com.sun.net.httpserver.HttpServer;

void main() throws IOException {
    var values = new HashMap<String, byte[]>();
    var server = HttpServer.create(new InetSocketAddress(8080), 0);
    server.createContext("/", exchange -> {
        var key = exchange.getRequestURI().getPath();
        var isPut = exchange.getRequestMethod().equals("PUT");
        if (isPut) {
            values.put(key, exchange.getRequestBody().readAllBytes());
        }
        var body = isPut ? new byte[0] : values.get(key);
        exchange.sendResponseHeaders(body == null ? 404 : 200, body == null || isPut ? -1 : body.length);
        if (body != null) {
            exchange.getResponseBody().write(body);
        }
        exchange.close();
    });
    server.start();
    IO.println(ZonedDateTime.now() + " " + Locale.getDefault() + " " + System.getProperty("user.name") + " "
            + Runtime.getRuntime().availableProcessors());
    IO.println("mappings " + Files.readString(Path.of("/proc/self/maps")).hashCode());
}
