using GrainKeeper.Differential.Tests.Wire;

namespace GrainKeeper.Differential.Tests;

/// <summary>Compares the errors of <c>reconfig</c>, which a standalone server does not support.</summary>
[Collection(ServersCollection.Name)]
[Trait("Tier", "Full")]
public sealed class ReconfigurationTests : IDisposable
{
    private const int NoAuth = -102;
    private const int BadArguments = -8;
    private readonly TemporaryDirectory _directory = new();

    public void Dispose() => _directory.Dispose();

    [Fact]
    public async Task Reconfig_without_permission_gets_the_same_error_as_from_ZooKeeper()
    {
        (string Joining, int Error)[] cases =
        [
            ("server.999=0.0.0.0:1234:2345:observer;3456", NoAuth),
            ("server.9=127.0.0.1:1234:2345:observer;3456", NoAuth),
            ("server.1=127.0.0.1:1234:2345:participant;3456", NoAuth),
            ("server.8=127.0.0.1:1234:2345:observer;3456,server.9=127.0.0.1:1234:2345:observer;3456", NoAuth),
            ("server.999=0.0.0.0:1234", BadArguments),
            ("server.999=0.0.0.0:1234:2345:nonsense;3456", BadArguments),
            ("server.999=0.0.0.0:1234:2345:observer", BadArguments),
            ("nonsense", BadArguments),
        ];
        using var zooKeeper = new ZooKeeperEnsemble(_directory.Below("zookeeper"), servers: 1);
        await zooKeeper.StartAsync();
        using var ours = await DevEnsemble.StartAsync(2, _directory.Below("ours"), "reconfigEnabled=true");

        Assert.Equal(cases, cases.Select(c => (c.Joining, ErrorOf(zooKeeper.Port(1), c.Joining))));
        Assert.Equal(cases, cases.Select(c => (c.Joining, ErrorOf(ours.Port(1), c.Joining))));
    }

    private static int ErrorOf(int port, string joining)
    {
        using var connection = new Connection(port);
        var connect = new IndependentJuteWriter().Int(0).Long(0).Int(30_000).Long(0).Bytes(new byte[16]).Bool(false);
        connection.Send(Connection.Frame(connect.ToArray()));
        Assert.NotNull(connection.Read());
        var request = new IndependentJuteWriter().Int(1).Int(Operation.Reconfig).Text(joining).Int(-1).Int(-1).Long(-1);
        connection.Send(Connection.Frame(request.ToArray()));
        var reply = new RecordReader(connection.Read()!);
        var (_, _, error) = (reply.Int(), reply.Long(), reply.Int());
        return error;
    }
}
