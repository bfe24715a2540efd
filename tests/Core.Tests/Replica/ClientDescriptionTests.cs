using System.Buffers;
using System.Net;
using System.Text;
using System.Text.Json;
using GrainKeeper.Common;
using GrainKeeper.Common.Inspection;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Inspection;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tree;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Replica;

public sealed class ClientDescriptionTests
{
    private static readonly ClientName Name = new("shop", "host", 1, "1.0");

    [Theory]
    [InlineData(true, null, false, "10.0.0.1: ")]
    [InlineData(true, "CN=app", false, "10.0.0.1: x509:CN=app")]
    [InlineData(true, "CN=app", true, ": super")]
    [InlineData(false, null, false, null)]
    public void Client_that_states_its_name_is_reported_with_what_it_has_proven(
        bool isNamed, string? certificate, bool isKnown, string? expected)
    {
        var (server, id, effects) = (new TestEnsemble(1).Leader, new ConnectionId(1), new List<Effect>());
        var opened = new ReplicaInput.ConnectionOpened(
            id, IPAddress.Parse("10.0.0.1"), certificate, Credentials: isKnown ? Credentials.Server : null);
        server.Step(opened with { Name = isNamed ? Name : null });
        server.Core.Step(new ReplicaInput.ClientFrames(id, [Frames.Connect()]), server.Ensemble.Now, effects);

        var persisted = new ZabInput.Persisted(effects.OfType<ZabEffect.Append>().Single().Token);
        server.Core.Step(new ReplicaInput.Zab(persisted), server.Ensemble.Now, effects);

        var client = effects.OfType<ReplicaEffect.ClientIdentified>().SingleOrDefault()?.Client;
        Assert.Equal(expected, client is null ? null : $"{client.Address}: {string.Join(' ', client.Identities)}");
    }

    [Fact]
    public void Client_without_an_address_has_none_after_its_description_was_stored()
    {
        var (client, bytes) =
            (SessionClients.Of(7, Name, Credentials.OfAddress(IPAddress.None)), new ArrayBufferWriter<byte>());

        client.Encode(bytes);

        Assert.Equal((null, null), (client.Address, SessionClient.Decode(bytes.WrittenSpan).Address));
    }

    [Theory]
    [InlineData("\"0x1f\"", 31L)]
    [InlineData("\"0X1f\"", 31L)]
    [InlineData("\"1f\"", 31L)]
    [InlineData("\"01f\"", 31L)]
    [InlineData("\"1\"", 1L)]
    [InlineData("\"1x1\"", null)]
    [InlineData("null", null)]
    public void Session_id_is_hexadecimal_with_or_without_a_prefix(string json, long? expected)
    {
        var error = Record.Exception(() =>
        {
            var reader = new Utf8JsonReader(Encoding.UTF8.GetBytes(json));
            reader.Read();
            Assert.Equal(
                expected, new HexadecimalConverter().Read(ref reader, typeof(long), JsonSerializerOptions.Default));
        });

        Assert.Equal(expected is null ? typeof(JsonException) : null, error?.GetType());
    }

    [Theory]
    [InlineData(TrafficOrder.Reads, "/reads")]
    [InlineData(TrafficOrder.Writes, "/writes")]
    [InlineData(TrafficOrder.Bytes, "/bytes")]
    [InlineData(TrafficOrder.Load, "/writes /reads /bytes")]
    internal void Traffic_is_ordered_by_one_measure_and_the_load_names_each_main_cause(TrafficOrder order, string paths)
    {
        TrafficRow[] rows =
        [
            new(100, 1, 1, 0, "/reads"), new(1, 50, 1, 0, "/writes"), new(1, 1, 9_000, 0, "/bytes"),
            new(2, 2, 2, 0, "/little"),
        ];

        var merged = TrafficReport.Merge([new(TrafficRow.Sum(rows), [], rows)], order, limit: 1);

        Assert.Equal(paths, string.Join(' ', merged.Paths.Select(row => row.Path)));
    }

    [Theory]
    [InlineData("/", false, "/large")]
    [InlineData("/", true, "/many")]
    [InlineData("/secret", false, null)]
    [InlineData("/missing", false, null)]
    public void Usage_ranks_the_subtrees_of_a_readable_node(string path, bool byNodes, string? first)
    {
        var server = new TestEnsemble(1).Leader;
        var client = new TestClient(server).Connect();
        client.Create("/large", new string('x', 10_000));
        Array.ForEach(["", "/1", "/2", "/3", "/4", "/5"], child => client.Create($"/many{child}"));
        client.Ask(OpCode.Create, Frames.Create("/secret", acl: Frames.Acl(Permissions.Write, "world", "anyone")));
        var scan = server.Core.Queries.Inspect(Credentials.None)!.ScanUsage(Encoding.UTF8.GetBytes(path), 1, byNodes);

        Assert.False(scan.Step());

        Assert.Equal(first, scan.Result?.Subtrees.Single().Path);
    }
}
