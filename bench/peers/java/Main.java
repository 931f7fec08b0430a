import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.util.Locale;

/**
 * The client of one running system: {@code Main PEER ADDRESS PORT}. It lives as long as the servers do, so that its code is compiled
 * once: a new virtual machine for each piece of work would measure its own compiler.
 *
 * <p>Each connection to the port on loopback is one {@link Load}: a line {@code TOPIC MODE name=value...} comes in, a line of JSON or a
 * stack trace goes out. Closing the way in ends the load early.
 */
public final class Main {
    public static void main(String[] args) throws Exception {
        Locale.setDefault(Locale.ROOT);
        try (ServerSocket listener = new ServerSocket(Integer.parseInt(args[2]), 8, InetAddress.getLoopbackAddress())) {
            while (true) {
                Socket socket = listener.accept();
                new Thread(() -> serve(socket, args[0], args[1])).start();
            }
        }
    }

    private static void serve(Socket socket, String peer, String address) {
        try (socket) {
            BufferedReader in = new BufferedReader(new InputStreamReader(socket.getInputStream()));
            String line = in.readLine();
            if (line == null) return;
            String[] words = line.split(" ");
            Load load = new Load(peer, address, words[0], new Settings(words, 2));
            Thread work = new Thread(() -> answer(socket, load, words[1]));
            work.start();
            in.readLine();
            load.stop();
            work.join();
        } catch (IOException | InterruptedException e) {
            e.printStackTrace();
        }
    }

    private static void answer(Socket socket, Load load, String mode) {
        try {
            PrintStream out = new PrintStream(socket.getOutputStream());
            try {
                out.println(load.run(mode));
            } catch (Throwable e) {
                e.printStackTrace(out);
            }
            out.flush();
            socket.shutdownOutput();
        } catch (IOException e) {
            e.printStackTrace();
        }
    }
}
