namespace GrainKeeper.RealClients.Tests;

/// <summary>Clients with Kerberos tickets: ZooKeeper's Java client, which Kafka uses, and kazoo.</summary>
[Trait("Tier", "Full")]
public sealed class KerberosTests : IDisposable
{
    private const string Module = "com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true storeKey=true useTicketCache=false";
    private readonly TemporaryDirectory _directory = new();

    public void Dispose() => _directory.Dispose();

    [Fact]
    public async Task Kerberos_clients_are_identified_by_their_principal()
    {
        using var kdc = await Kdc.StartAsync(_directory.Below("kdc"));
        var jaas = _directory.Below("jaas.conf");
        await File.WriteAllTextAsync(jaas, $$"""
            Server { {{Module}} keyTab="{{kdc.ServerKeys}}" principal="{{Kdc.Server}}"; };
            Client { {{Module}} keyTab="{{kdc.ClientKeys}}" principal="{{Kdc.Client}}"; };
            """);
        using var server = await DevEnsemble.StartAsync(1, _directory.Below("server"), "sasl.jaasFile=" + jaas, "sessionRequireClientSASLAuth=true");
        var host = server.Host(1).Replace("127.0.0.1", "localhost", StringComparison.Ordinal);

        using var java = ZkCli.StartAs($"{jaas} -Djava.security.krb5.conf={kdc.Configuration}", host);
        await java.ConnectedAsync("SaslAuthenticated");
        Assert.Contains($"sasl: {Kdc.Client}\n", await java.FinishAsync("create /java x auth::cdrwa\nwhoami\nquit\n"), StringComparison.Ordinal);

        var kazoo = await ChildProcess.RunAsync("/usr/bin/python3", ["-c", $"""
            from kazoo.client import KazooClient
            client = KazooClient('{host}', sasl_options=dict(mechanism='GSSAPI'))
            client.start()
            print(client.get('/java')[0], client.get_acls('/java')[0][0].id)
            client.stop()
            """], environment: await kdc.LogInAsync());
        Assert.Contains($"b'x' Id(scheme='sasl', id='{Kdc.Client}')", kazoo, StringComparison.Ordinal);
    }
}
