using System.Globalization;

namespace GrainKeeper.RealClients.Tests;

/// <summary>A temporary Kerberos realm with a server and a client.</summary>
internal sealed class Kdc : IDisposable
{
    public const string Server = "zookeeper/localhost@GK.TEST";
    public const string Client = "kafka@GK.TEST";
    private readonly string _directory;
    private readonly ChildProcess _process;

    private Kdc(string directory, ChildProcess process) => (_directory, _process) = (directory, process);

    /// <summary>The configuration file with which clients find the realm.</summary>
    public string Configuration => Path.Combine(_directory, "krb5.conf");

    public string ServerKeys => Path.Combine(_directory, "server.keytab");

    public string ClientKeys => Path.Combine(_directory, "client.keytab");

    public static async Task<Kdc> StartAsync(string directory)
    {
        var port = LoopbackPorts.Take().ToString(CultureInfo.InvariantCulture);
        Directory.CreateDirectory(directory);
        (string, string)[] environment = [("KRB5_CONFIG", Path.Combine(directory, "krb5.conf")), ("KRB5_KDC_PROFILE", Path.Combine(directory, "kdc.conf"))];
        await File.WriteAllTextAsync(Path.Combine(directory, "krb5.conf"), $$"""
            [libdefaults]
             default_realm = GK.TEST
             dns_lookup_kdc = false
             dns_canonicalize_hostname = false
             rdns = false
            [realms]
             GK.TEST = {
              kdc = 127.0.0.1:{{port}}
             }
            [domain_realm]
             localhost = GK.TEST

            """);
        await File.WriteAllTextAsync(Path.Combine(directory, "kdc.conf"), $$"""
            [kdcdefaults]
             kdc_listen = 127.0.0.1:{{port}}
             kdc_tcp_listen = 127.0.0.1:{{port}}
            [realms]
             GK.TEST = {
              database_name = {{directory}}/principal
              key_stash_file = {{directory}}/stash
             }

            """);
        await ChildProcess.RunAsync("/usr/sbin/kdb5_util", ["create", "-s", "-r", "GK.TEST", "-P", "master"], environment: environment);
        var made = ChildProcess.Start("/usr/sbin/kadmin.local", [], environment: environment);
        await made.WriteLineAsync($"addprinc -randkey {Server}\naddprinc -randkey {Client}\nktadd -k {directory}/server.keytab {Server}\nktadd -k {directory}/client.keytab {Client}\nquit\n");
        await made.WaitForExitAsync(TimeSpan.FromSeconds(60));
        made.Dispose();

        var process = ChildProcess.Start("/usr/sbin/krb5kdc", ["-n"], environment: environment);
        await process.WaitForLineAsync(l => l.Contains("starting", StringComparison.Ordinal), TimeSpan.FromSeconds(60));
        return new Kdc(directory, process);
    }

    /// <summary>Obtains a ticket for the client.</summary>
    /// <returns>The environment variables with which its programs find the ticket.</returns>
    public async Task<(string Name, string Value)[]> LogInAsync()
    {
        (string, string)[] environment = [("KRB5_CONFIG", Configuration), ("KRB5CCNAME", "FILE:" + Path.Combine(_directory, "tickets"))];
        await ChildProcess.RunAsync("kinit", ["-kt", ClientKeys, Client], environment: environment);
        return environment;
    }

    public void Dispose() => _process.Dispose();
}
