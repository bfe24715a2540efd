using System.Globalization;
using System.Text;

namespace GrainKeeper.Testing.Shared;

/// <summary>
/// A real ZooKeeper server, from Debian's package <c>zookeeper</c> (3.8). To run another version, set <c>GRAINKEEPER_ZOOKEEPER</c> to its class path.
/// </summary>
public sealed class RealZooKeeper : IDisposable
{
    private const string Jars = "/usr/share/java";
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(120);
    private static readonly string ClassPath = Environment.GetEnvironmentVariable("GRAINKEEPER_ZOOKEEPER") is { Length: > 0 } selected ? selected : $"{Jars}/zookeeper.jar";
    private readonly ChildProcess _process;

    private RealZooKeeper(ChildProcess process, int port)
    {
        _process = process;
        Port = port;
    }

    /// <summary>Its client port on 127.0.0.1.</summary>
    public int Port { get; }

    /// <summary>Its log.</summary>
    public string Log => _process.Output;

    /// <summary>Starts a server and waits until it serves.</summary>
    /// <param name="directory">The directory of its configuration and, below <c>data</c>, of its data.</param>
    /// <param name="properties">Java system properties.</param>
    /// <param name="settings">Additional lines of its zoo.cfg.</param>
    /// <param name="port">Its client port; null for a free one.</param>
    /// <param name="heap">Its maximum heap in MiB.</param>
    /// <param name="token">Cancels the wait, and kills the server.</param>
    public static async Task<RealZooKeeper> StartAsync(string directory, IEnumerable<string> properties, IEnumerable<string> settings, int? port = null, int heap = 512, CancellationToken token = default)
    {
        if (!File.Exists(Path.Combine(Jars, "zookeeper.jar")))
        {
            throw new InvalidOperationException($"the file {Jars}/zookeeper.jar does not exist: "
                + "apt-get install zookeeper default-jdk-headless, or run ./test --all");
        }

        var clientPort = port ?? LoopbackPorts.Take();
        Directory.CreateDirectory(directory);

        // An existing configuration file is kept, because the server may have changed it in an earlier run.
        var configuration = Path.Combine(directory, "zoo.cfg");
        if (!File.Exists(configuration))
        {
            await File.WriteAllTextAsync(configuration, Configuration(directory, clientPort, settings), token);
        }

        await File.WriteAllTextAsync(Path.Combine(directory, "log4j.properties"), """
            log4j.rootLogger=WARN, CONSOLE
            log4j.appender.CONSOLE=org.apache.log4j.ConsoleAppender
            log4j.appender.CONSOLE.layout=org.apache.log4j.PatternLayout
            log4j.appender.CONSOLE.layout.ConversionPattern=%d{ISO8601} - %-5p [%t:%C{1}] - %m%n
            """, token);

        // By default, a large heap gets a young generation whose collection stops the server for seconds.
        string[] generations = heap > 1_024 ? [$"-Xms{heap}m", "-Xmn64m"] : [];
        var process = ChildProcess.Start("java", [
            // The server runs only for seconds. It needs no flushes: even if its process is killed, the operating system still writes its data.
            $"-Xmx{heap}m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Dzookeeper.forceSync=no", $"-Dzookeeper.log.dir={directory}", $"-Dlog4j.configuration=file:{directory}/log4j.properties",
            .. generations,
            .. properties.Select(p => "-D" + p),

            // TLS needs the last two jars, and Debian's zookeeper.jar does not refer to them.
            "-cp", string.Join(':', directory, ClassPath, $"{Jars}/slf4j-log4j12.jar", $"{Jars}/log4j-1.2.jar", $"{Jars}/snappy-java.jar", $"{Jars}/netty-codec.jar", $"{Jars}/netty-resolver.jar"),
            "org.apache.zookeeper.server.quorum.QuorumPeerMain", configuration,
        ]);
        try
        {
            await FourLetterWord.WaitUntilServingAsync(clientPort, Timeout, () => process.HasExited || token.IsCancellationRequested);
            return new RealZooKeeper(process, clientPort);
        }
        catch (Exception e)
        {
            process.Dispose();
            token.ThrowIfCancellationRequested();
            throw new TimeoutException($"ZooKeeper does not serve: {e.Message}\n{process.Output}", e);
        }
    }

    /// <summary>The processor time that it has used.</summary>
    public TimeSpan ProcessorTime
    {
        get
        {
            using var process = System.Diagnostics.Process.GetProcessById(_process.Id);
            return process.TotalProcessorTime;
        }
    }

    /// <summary>Kills the server. Its log contains every write that it has acknowledged.</summary>
    public void Dispose() => _process.Dispose();

    private static string Configuration(string directory, int port, IEnumerable<string> settings)
    {
        var text = new StringBuilder();
        text.Append(CultureInfo.InvariantCulture, $"""
            tickTime=2000
            dataDir={directory}/data
            clientPort={port}
            clientPortAddress=127.0.0.1
            maxClientCnxns=0
            admin.enableServer=false
            4lw.commands.whitelist=*

            """);
        foreach (var setting in settings)
        {
            text.Append(setting).Append('\n');
        }

        return text.ToString();
    }
}
