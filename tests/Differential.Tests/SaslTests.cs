using System.Text;
using System.Text.RegularExpressions;
using GrainKeeper.Differential.Tests.Harness;
using GrainKeeper.Differential.Tests.Wire;

namespace GrainKeeper.Differential.Tests;

/// <summary>SASL with a real ZooKeeper and with a GrainKeeper server, using the same JAAS file: the answers are identical byte for byte.</summary>
[Collection(ServersCollection.Name)]
[Trait("Tier", "Full")]
public sealed partial class SaslTests(ServerPair servers)
{
    private const string Bob = "bob", Secret = "secret";

    [Theory]
    [InlineData(Bob, Secret, true)]
    [InlineData("zo\"e", "gr\\\"een", true)]
    [InlineData(Bob, "Secret", false)]
    [InlineData("eve", "nobody's", false)]
    public void SASL_login_gets_same_responses_as_from_ZooKeeper(string user, string password, bool proven)
    {
        var expected = Converse(servers.Reference, challenge => DigestMd5Client.Respond(challenge, user, password));

        Assert.Equal(expected, Converse(servers.Ours, challenge => DigestMd5Client.Respond(challenge, user, password)));
        Assert.Equal(proven, expected.Contains("sasl:" + user, StringComparison.Ordinal));
    }

    [Theory]
    [InlineData("nonsense", "")]
    [InlineData("nc=00000001", "maxbuf=65536,charset=utf-8")]
    [InlineData("realm=\"zk-sasl-md5\"", "realm=\"other\"")]
    [InlineData("digest-uri=\"zookeeper/zk-sasl-md5\"", "digest-uri=\"zookeeper/other\"")]
    [InlineData("qop=auth", "qop=auth-int")]
    [InlineData("qop=auth", ", ,\r\n\tunknown = \"a\\\"b\"  ,")]
    [InlineData("cnonce", "Cnonce")]
    [InlineData("cnonce", "nonsense")]
    [InlineData("nc=00000001", "cnonce=\"twice\"")]
    public void Unusual_SASL_response_gets_same_answers_as_from_ZooKeeper(string part, string instead)
    {
        byte[] Respond(byte[] challenge)
        {
            var text = Encoding.UTF8.GetString(DigestMd5Client.Respond(challenge, Bob, Secret));
            return Encoding.UTF8.GetBytes(part == "nonsense" ? part : text.Replace(part, instead, StringComparison.Ordinal));
        }

        Assert.Equal(Converse(servers.Reference, Respond), Converse(servers.Ours, Respond));
    }

    private static string Converse(ComparedServer comparedServer, Func<byte[], byte[]> respond)
    {
        using var connection = new Connection(comparedServer.Port);

        // The session is never closed, because that would be a transaction among those of other tests.
        connection.Send(Connection.Frame(new IndependentJuteWriter().Int(0).Long(0).Int(ServerPair.SessionTimeout).Long(0).Bytes(new byte[16]).Bool(false).ToArray()));
        Assert.NotNull(connection.Read());
        var printed = new StringBuilder();
        var challenge = Ask(connection, printed, Operation.Sasl, new IndependentJuteWriter().Bytes([]))!.Bytes()!;
        printed.AppendLine(Nonce().Replace(Encoding.UTF8.GetString(challenge), "nonce=…"));
        if (Ask(connection, printed, Operation.Sasl, new IndependentJuteWriter().Bytes(respond(challenge))) is { Remaining: > 0 } answer)
        {
            // The token depends on the nonce. The client checks it; here it only has the length of a hash.
            printed.AppendLine(answer.Bytes() is { } token ? $"{Encoding.UTF8.GetString(token)[..8]} and {token.Length} bytes" : "no token");
        }

        if (Ask(connection, printed, Operation.WhoAmI, new IndependentJuteWriter()) is { } identities)
        {
            var all = Enumerable.Range(0, identities.Int()).Select(_ => $"{identities.Text()}:{identities.Text()}").Order(StringComparer.Ordinal);
            printed.AppendJoin(' ', all);
        }

        return printed.ToString();
    }

    private static RecordReader? Ask(Connection connection, StringBuilder printed, int type, IndependentJuteWriter record)
    {
        connection.Send(Connection.Frame(new IndependentJuteWriter().Int(7).Int(type).Raw(record.ToArray()).ToArray()));
        if (connection.Read() is not { } frame)
        {
            printed.AppendLine("closed");
            return null;
        }

        var reader = new RecordReader(frame);
        var (xid, zxid, error) = (reader.Int(), reader.Long(), reader.Int());
        printed.AppendLine(null, $"{type}: {xid} {(type == Operation.Sasl ? zxid : 0)} {error}");
        return reader;
    }

    [GeneratedRegex("nonce=\"[^\"]+\"")]
    private static partial Regex Nonce();
}
