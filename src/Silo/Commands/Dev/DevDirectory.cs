using System.Globalization;
using System.Text;
using GrainKeeper.Core.Requests;
using GrainKeeper.Silo.Configuration;
using GrainKeeper.Silo.Hosting;
using GrainKeeper.Storage;
using GrainKeeper.Storage.Files;

namespace GrainKeeper.Silo.Commands.Dev;

/// <summary>The directory of a development ensemble: a zoo.cfg, a shared secret, the administrator's password, and each server's data.</summary>
internal sealed class DevDirectory : IDisposable
{
    private const string CountFile = "servers";
    private const string SecretName = "secret";
    private const string AdministratorName = "administrator";
    private readonly IDisposable _lock;
    private readonly string _path;

    private DevDirectory(string path, IDisposable held)
    {
        _path = path;
        _lock = held;
    }

    /// <summary>The file with the password of the ensemble's administrator, <c>super</c>.</summary>
    public string AdministratorFile => Path.Combine(_path, AdministratorName);

    public string ConfigurationFile => Path.Combine(_path, "zoo.cfg");

    /// <exception cref="ServerStartException">The directory is in use, belongs to an ensemble of another size, or cannot be
    /// written.</exception>
    public static DevDirectory Open(DevOptions options)
    {
        var held = ServerLock.Take(options.Directory, "dev.lock", "this dev ensemble");
        try
        {
            var directory = new DevDirectory(options.Directory, held);
            directory.CheckSize(options.Servers);
            directory.Write(options);
            return directory;
        }
        catch (Exception e)
        {
            held.Dispose();
            throw e is IOException or UnauthorizedAccessException
                ? new ServerStartException(ExitCodes.CannotStart, $"{options.Directory} cannot be written: {e.Message.TrimEnd('.')}; choose another directory with --data", e)
                : e;
        }
    }

    /// <summary>The settings that all servers share, each <c>key=value</c>. The directory must be open.</summary>
    public static string[] SettingsOf(DevOptions options)
    {
        var password = File.ReadAllText(Path.Combine(options.Directory, AdministratorName)).Trim();
        return
        [
            $"secretFile={Path.Combine(options.Directory, SecretName)}",
            "tickTime=2000",
            $"DigestAuthenticationProvider.superDigest={DigestIdentity.Of("super", password)}",
            .. options.Entries.Select(entry => $"server.{entry.Id}={entry}"),
        ];
    }

    public string DataOf(int server) => Path.Combine(_path, server.ToString(CultureInfo.InvariantCulture));

    public void Dispose() => _lock.Dispose();

    // Checks the number of servers. A quorum of a larger ensemble could consist entirely of servers without the data that the smaller one
    // had acknowledged.
    private void CheckSize(int servers)
    {
        var path = Path.Combine(_path, CountFile);
        if (!File.Exists(path))
        {
            AtomicFile.Replace(DiskFileSystem.Instance, _path, CountFile, $"{servers}");
            return;
        }

        var text = File.ReadAllText(path).Trim();
        if (text != servers.ToString(CultureInfo.InvariantCulture))
        {
            throw new ServerStartException(
                ExitCodes.BadConfiguration,
                $"the data in {_path} belongs to an ensemble of {text} servers, not {servers}; use --servers {text}, another --data, or delete the directory");
        }
    }

    private void Write(DevOptions options)
    {
        foreach (var path in new[] { Path.Combine(_path, SecretName), AdministratorFile })
        {
            // A crash of a version up to 0.8.0 can leave an empty file, which must not count as a password.
            if (!File.Exists(path) || new FileInfo(path).Length == 0)
            {
                File.Delete(path);
                EnsembleSecret.Create(path);
            }
        }

        var text = new StringBuilder("# Written by: dev. Changes are overwritten at its next start; pass --set key=value instead.\n");
        foreach (var setting in SettingsOf(options))
        {
            text.Append(Escape(setting)).Append('\n');
        }

        File.WriteAllText(ConfigurationFile, text.ToString());
    }

    private static string Escape(string path) => path.Replace(@"\", @"\\", StringComparison.Ordinal);
}
