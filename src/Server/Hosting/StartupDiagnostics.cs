using System.Globalization;
using System.Net;
using System.Net.Sockets;
using System.Security.Cryptography;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Silo.Admin;
using GrainKeeper.Silo.Configuration;
using GrainKeeper.Silo.Transport;
using GrainKeeper.Storage;
using GrainKeeper.Storage.Files;
using Microsoft.AspNetCore.Connections;

namespace GrainKeeper.Silo.Hosting;

/// <summary>Converts startup failures to one-line messages.</summary>
internal static class StartupDiagnostics
{
    /// <summary>Checks that the server's ports are free, so that the error names the port that is not.</summary>
    /// <exception cref="ServerStartException">A port is in use, or the process has no permission to open it.</exception>
    public static void CheckPorts(ServerConfiguration configuration)
    {
        var own = configuration.SelfEntry;
        IPAddress? OfLine() => configuration.ListenOnAllAddresses || own.HasWildcardHost ? null : ListenAddress.Of(AdvertisedAddress.Find(configuration));
        CheckPort(own.Id, configuration.ListenSiloPort ?? own.SiloPort, OfLine, "silo port (the first of its server line, or listen.siloPort)");
        CheckPort(own.Id, configuration.ListenGatewayPort ?? own.GatewayPort, OfLine, "gateway port (the second of its server line, or listen.gatewayPort)");
        if (configuration.Clients.SecureClientPort is { } secure)
        {
            CheckPort(own.Id, secure, () => ServerHost.AddressOf("secureClientPortAddress", configuration.Clients.SecureClientAddress), "ZooKeeper port with TLS (secureClientPort)");
        }

        if (configuration.Clients.ClientPort is { } client)
        {
            CheckPort(own.Id, client, () => ServerHost.AddressOf("clientPortAddress", configuration.Clients.ClientAddress), "ZooKeeper port (clientPort)");
        }
    }

    public static ServerStartException Explain(ServerConfiguration configuration, Exception error)
    {
        var cause = Unwrap(error);
        return cause switch
        {
            ServerStartException known => known,
            StorageException storage => new ServerStartException(ExitCodes.CannotStart, OneLine(storage.Message), error),
            AddressInUseException or SocketException { SocketErrorCode: SocketError.AddressAlreadyInUse or SocketError.AddressNotAvailable } => new ServerStartException(
                ExitCodes.CannotStart,
                $"server {configuration.Self} cannot open one of its ports: {OneLine(cause.Message)}; check that its line {configuration.SelfEntry} names an address of this machine and free ports",
                error),
            UnauthorizedAccessException or IOException => new ServerStartException(
                ExitCodes.CannotStart, $"server {configuration.Self} cannot use its files: {OneLine(cause.Message)}; check the owner, permissions and free space of {configuration.DataDirectory}", error),
            _ => new ServerStartException(ExitCodes.CannotStart, $"server {configuration.Self} cannot start: {cause.GetType().Name}: {OneLine(cause.Message)}", error),
        };
    }

    private static void CheckPort(ServerId server, int port, Func<IPAddress?> listensAt, string use)
    {
        try
        {
            if (!IsFree(ListenAddress.All, port))
            {
                // The other process may use the port at a different address of this machine, so the server's own address is tried. Its host name is
                // resolved only in this case, because name resolution can be slow.
                Open(listensAt() ?? ListenAddress.All, port);
            }
        }
        catch (SocketException) when (AdminPortFallback.RequestRelease(port))
        {
            // Another server of this machine used the port for its administration, and has released it.
            CheckPort(server, port, listensAt, use);
        }
        catch (SocketException e)
        {
            throw new ServerStartException(
                ExitCodes.CannotStart,
                $"port {port}, the {use} of server {server}, cannot be opened: {e.Message}; stop what uses it (ss -ltnp | grep {port}) or choose another port",
                e);
        }
    }

    private static bool IsFree(IPAddress address, int port)
    {
        try
        {
            Open(address, port);
            return true;
        }
        catch (SocketException)
        {
            return false;
        }
    }

    private static void Open(IPAddress address, int port)
    {
        using var socket = new Socket(address.AddressFamily, SocketType.Stream, ProtocolType.Tcp);
        if (address.Equals(IPAddress.IPv6Any))
        {
            socket.DualMode = true;
        }

        // ReuseAddress is not set, because the bind would then succeed next to a listener that also set it. Even without the option, a port is free
        // as soon as its last owner has terminated.
        socket.Bind(new IPEndPoint(address, port));
    }

    private static Exception Unwrap(Exception error)
    {
        var seen = error;
        for (var e = error; e is not null; e = e is AggregateException { InnerExceptions.Count: > 0 } many ? many.InnerExceptions[0] : e.InnerException)
        {
            seen = e;

            // For a certificate file, only the outer exception has the path.
            if (e is ServerStartException or StorageException or AddressInUseException or CryptographicException)
            {
                break;
            }
        }

        return seen;
    }

    private static string OneLine(string text) => text.ReplaceLineEndings(" ").TrimEnd('.');
}

/// <summary>
/// Prevents two processes from using the same data directory. Every replica also locks its own directory, but this lock reports the problem
/// before any port is opened.
/// </summary>
internal static class ServerLock
{
    private const string FileName = "server.lock";

    // The error number of Linux and macOS (EROFS).
    private const int ReadOnlyFileSystem = 30;

    // The directories that ProtectHome= hides.
    private static readonly string[] HomeDirectories = ["/home/", "/root/", "/run/user/"];

    /// <summary>Takes the lock, and protects the directory of the trees before a replica creates a file.</summary>
    /// <exception cref="ServerStartException">Another process holds the lock, or the directory cannot be used.</exception>
    public static IDisposable Take(ServerConfiguration configuration)
    {
        var held = Take(configuration.LogDirectory, FileName, $"server {configuration.Self}");
        try
        {
            // The service logs a failure, once the host has a logger.
            _ = TreeAccessService.ExcludeOthers(configuration);
            return held;
        }
        catch
        {
            held.Dispose();
            throw;
        }
    }

    public static IDisposable Take(string directory, string name, string subject)
    {
        var path = Path.Combine(directory, name);
        FileStream? file = null;
        try
        {
            DiskFileSystem.CreateDurably(directory);
            file = new FileStream(path, FileMode.OpenOrCreate, FileAccess.ReadWrite, FileShare.None, bufferSize: 0);
            file.SetLength(0);
            file.Write(System.Text.Encoding.ASCII.GetBytes(Environment.ProcessId.ToString(CultureInfo.InvariantCulture) + "\n"));
            return file;
        }
        catch (IOException e) when (e.HResult == ReadOnlyFileSystem)
        {
            throw new ServerStartException(
                ExitCodes.CannotStart,
                $"{subject} cannot write to the directory {directory}: it is read-only for this process. A systemd unit with ProtectSystem= allows only the directories that it names: run systemctl edit grainkeeper, " +
                $"add the lines [Service] and ReadWritePaths={ExistingPart(directory)}, and restart it. Otherwise mount the file system for writing",
                e);
        }
        catch (IOException e)
            when (e is not (DirectoryNotFoundException or PathTooLongException or StorageException)
                && file is null && File.Exists(path))
        {
            throw new ServerStartException(ExitCodes.CannotStart, $"{subject} cannot lock {path}: another process uses this data; stop it, or choose another directory", e);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            file?.Dispose();
            throw new ServerStartException(
                ExitCodes.CannotStart,
                $"{subject} cannot use the directory {directory}: {e.Message.TrimEnd('.')}; check its path, owner and permissions{(IsHome(directory) ? ", and ProtectHome= of its systemd unit, which hides home directories" : string.Empty)}",
                e);
        }
    }

    /// <summary>
    /// Returns the directory, or its nearest ancestor that exists. systemd does not start a unit if its ReadWritePaths= names a directory that does not exist.
    /// </summary>
    private static string ExistingPart(string directory)
    {
        while (!Directory.Exists(directory) && Path.GetDirectoryName(directory) is { } parent)
        {
            directory = parent;
        }

        return directory;
    }

    private static bool IsHome(string directory) =>
        Environment.GetEnvironmentVariable("INVOCATION_ID") is not null && HomeDirectories.Any(h => directory.StartsWith(h, StringComparison.Ordinal));
}

/// <summary>
/// Removes the permissions of "others" from the directory of the trees at each start, also in a silo that takes no
/// <see cref="ServerLock"/>.
/// </summary>
internal sealed partial class TreeAccessService(ServerConfiguration configuration, ILogger<TreeAccessService> logger)
    : IHostedLifecycleService
{
    /// <inheritdoc cref="DirectoryAccess.ExcludeOthers"/>
    public static string? ExcludeOthers(ServerConfiguration configuration) =>
        DirectoryAccess.ExcludeOthers(Path.Combine(configuration.LogDirectory, ForeignDataDirectory.Trees));

    public Task StartingAsync(CancellationToken cancellationToken)
    {
        if (ExcludeOthers(configuration) is { } warning)
        {
            LogReadable(warning);
        }

        return Task.CompletedTask;
    }

    public Task StartAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public Task StartedAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public Task StoppingAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public Task StopAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public Task StoppedAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    [LoggerMessage(LogLevel.Warning, "Data files: {Problem}.")]
    private partial void LogReadable(string problem);
}

/// <summary>The server cannot start.</summary>
/// <param name="exitCode">The process's exit code, one of <see cref="ExitCodes"/>.</param>
/// <param name="message">What is wrong and what to do, in one line.</param>
/// <param name="cause">The cause, or null.</param>
internal sealed class ServerStartException(int exitCode, string message, Exception? cause = null) : Exception(message, cause)
{
    /// <summary>The process's exit code.</summary>
    public int ExitCode { get; } = exitCode;
}
