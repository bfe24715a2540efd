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

    [Fact]
    public async Task Only_an_intact_ticket_with_a_signed_choice_of_no_protection_authenticates()
    {
        using var kdc = await Kdc.StartAsync(_directory.Below("kdc"));
        var jaas = _directory.Below("jaas.conf");
        await File.WriteAllTextAsync(
            jaas, $$"""Server { {{Module}} keyTab="{{kdc.ServerKeys}}" principal="{{Kdc.Server}}"; };""");
        using var server = await DevEnsemble.StartAsync(1, _directory.Below("server"), "sasl.jaasFile=" + jaas);

        var results = await ChildProcess.RunAsync("/usr/bin/python3", ["-c", $"""
            import kerberos, socket, struct
            from base64 import b64decode, b64encode
            def log_in(change):
                link = socket.create_connection('{server.Host(1)}'.split(':'), 60).makefile('rwb')
                def ask(frame):
                    link.write(struct.pack('>i', len(frame)) + frame)
                    link.flush()
                    return link.read(*struct.unpack('>i', link.read(4)))
                def sasl(token):
                    reply = ask(struct.pack('>iii', 1, 102, len(token)) + token)
                    return struct.unpack('>i', reply[12:16])[0], b64encode(reply[20:]).decode()
                ask(struct.pack('>iqiqi16x', 0, 0, 30000, 0, 16))
                _, context = kerberos.authGSSClientInit('zookeeper@localhost', gssflags=kerberos.GSS_C_INTEG_FLAG)
                kerberos.authGSSClientStep(context, '')
                ticket = b64decode(kerberos.authGSSClientResponse(context))
                error, _ = sasl(ticket[:-1] + bytes([ticket[-1] ^ (change == 'ticket')]))
                if error: return 'ticket refused'
                choice = bytes([2 if change == 'protection' else 1, 0, 0, 0])
                kerberos.authGSSClientWrap(context, b64encode(choice).decode())
                error, _ = sasl(choice if change == 'signature' else b64decode(kerberos.authGSSClientResponse(context)))
                return 'choice refused' if error else 'admitted'
            print([log_in(change) for change in ('nothing', 'ticket', 'protection', 'signature')])
            """], environment: await kdc.LogInAsync());

        Assert.Equal("['admitted', 'ticket refused', 'choice refused', 'choice refused']", results.Trim());
    }
}
