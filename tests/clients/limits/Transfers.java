import java.net.URI;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import software.amazon.awssdk.core.sync.RequestBody;
import software.amazon.awssdk.services.s3.S3Client;

/** Sends all requests at once. The arguments are those of transfers.py, without the client. */
public class Transfers {
    public static void main(String[] arguments) throws Exception {
        String bucket = arguments[1];
        URI endpoint = URI.create(System.getenv("AWS_ENDPOINT_URL"));
        try (var s3 = S3Client.builder().endpointOverride(endpoint).forcePathStyle(true).build();
                var threads = Executors.newFixedThreadPool(Integer.parseInt(arguments[3]))) {
            var results = new ArrayList<Future<?>>();
            s3.listBuckets(); // Loads the SDK's classes before the time is measured.
            long started = System.nanoTime();
            for (int number = 0; number < Integer.parseInt(arguments[2]); number++) {
                String key = number + ".csv";
                RequestBody file = RequestBody.fromFile(Path.of("files", key));
                results.add(threads.submit(() -> arguments[0].equals("upload")
                        ? s3.putObject(request -> request.bucket(bucket).key(key), file)
                        : s3.getObjectAsBytes(request -> request.bucket(bucket).key(key))));
            }
            for (Future<?> result : results) {
                result.get();
            }
            System.out.println((System.nanoTime() - started) / 1e9);
        }
    }
}
