using System.Security.Cryptography;
using System.Text;
using GrainKeeper.Core.Sasl;

namespace GrainKeeper.Core.Tests.Sasl;

/// <summary>Tests DIGEST-MD5 as ZooKeeper's clients use it. The responses were recorded from the Java client and from pure-sasl, which kazoo uses.</summary>
public sealed class DigestMd5Tests
{
    private const string Nonce = "n0nce";
    private const string OfJava =
        "charset=utf-8,username=\"bob\",realm=\"zk-sasl-md5\",nonce=\"n0nce\",nc=00000001,cnonce=\"xF88anXRhmy/ZK27PKx6RFSbRgxTAHBs6DEGN4tl\",digest-uri=\"zookeeper/zk-sasl-md5\",maxbuf=65536,response=734234052c1180c381518819dc7f5100,qop=auth,authzid=\"bob\"";

    private const string OfPureSasl =
        "qop=auth,realm=\"zk-sasl-md5\",username=\"bob\",nonce=\"n0nce\",cnonce=\"5737086498985134\",nc=00000001,digest-uri=\"zookeeper/zk-sasl-md5\",response=a0bb108dc24749d164d60ade585e9d7b";

    private static readonly DigestMd5Users Users = new(new Dictionary<string, string> { ["bob"] = "secret", ["alice"] = "secret", ["jürgen"] = "grüße" });

    [Theory]
    [InlineData(OfJava, "bob")]
    [InlineData(OfPureSasl, "bob")]
    [InlineData("charset=utf-8,username=\"jürgen\",realm=\"zk-sasl-md5\",nonce=\"n0nce\",nc=00000001,cnonce=\"VBY/MG6sLdn8Y5mD6dLHoW+zYXOYtl/Nsoo5JQVp\",digest-uri=\"zookeeper/zk-sasl-md5\",maxbuf=65536,response=e39590275765c264b373c351e3d19d9f,qop=auth,authzid=\"jürgen\"", "jürgen")]
    [InlineData("qop=auth,realm=\"zk-sasl-md5\",username=\"jürgen\",nonce=\"n0nce\",cnonce=\"8929001526475351\",nc=00000001,digest-uri=\"zookeeper/zk-sasl-md5\",response=1a1ce471d6c5daa5aefd2c296a8843b9", "jürgen")]
    public void Responses_of_Java_and_pure_sasl_clients_authenticate_the_user(string response, string name)
    {
        var answer = Respond(response);

        Assert.Equal((name, null), (answer.Name, answer.Failure));
        Assert.Matches("^rspauth=[0-9a-f]{32}$", Text(answer));
    }

    [Fact]
    public void Server_sends_ZooKeepers_challenge_and_proves_the_password_in_rspauth()
    {
        var exchange = new DigestMd5Exchange(Users, Nonce);
        var challenge = exchange.Answer([]);
        Assert.Equal("realm=\"zk-sasl-md5\",nonce=\"n0nce\",charset=utf-8,algorithm=md5-sess", Text(challenge));
        Assert.Equal((null, null), (challenge.Name, challenge.Failure));

        // RFC 2831, 2.1.3.
        var secret = Hash([.. Md5("bob:zk-sasl-md5:secret"u8), .. ":n0nce:5737086498985134"u8]);
        var proof = Hash(Encoding.ASCII.GetBytes($"{secret}:n0nce:00000001:5737086498985134:auth:{Hash(":zookeeper/zk-sasl-md5"u8)}"));
        Assert.Equal("rspauth=" + proof, Text(exchange.Answer(Encoding.UTF8.GetBytes(OfPureSasl))));
    }

    [Theory]
    [InlineData("username=\"bob\"", "username=\"alice\"", "the password of alice is wrong")]
    [InlineData("username=\"bob\"", "username=\"eve\"", "there is no user eve")]
    [InlineData("response=a", "response=b", "the password of bob is wrong")]
    [InlineData("response=a0bb108dc24749d164d60ade585e9d7b", "response=", "the password of bob is wrong")]
    [InlineData("nonce=\"n0nce\"", "nonce=\"older\"", "the response is for another challenge, realm or service than zookeeper/zk-sasl-md5")]
    [InlineData("realm=\"zk", "realm=\"kz", "the response is for another challenge, realm or service than zookeeper/zk-sasl-md5")]
    [InlineData("realm=\"zk-sasl-md5\",", "", "the response is for another challenge, realm or service than zookeeper/zk-sasl-md5")]
    [InlineData("digest-uri=\"zookeeper/", "digest-uri=\"kafka/", "the response is for another challenge, realm or service than zookeeper/zk-sasl-md5")]
    [InlineData("qop=auth", "qop=auth-conf", "the response requests a protection, an encoding or a nonce count that was not offered")]
    [InlineData("nc=00000001", "nc=00000002", "the response requests a protection, an encoding or a nonce count that was not offered")]
    [InlineData("cnonce=\"5737086498985134\",", "", "the response lacks username, cnonce, digest-uri or response")]
    [InlineData("qop=auth", "username=\"bob\"", "the response is not well-formed")]
    [InlineData("qop=auth", "qop", "the response is not well-formed")]
    [InlineData("qop=auth", "qop=\"auth", "the response is not well-formed")]
    [InlineData("qop=auth", "=auth", "the response is not well-formed")]
    [InlineData("qop=auth", "qop=\"auth\" more", "the response is not well-formed")]
    [InlineData("response=a0bb108dc24749d164d60ade585e9d7b", "response=\"\\", "the response is not well-formed")]
    [InlineData("username=", "user=", "the response lacks username, cnonce, digest-uri or response")]
    [InlineData("response=", "answer=", "the response lacks username, cnonce, digest-uri or response")]
    [InlineData("digest-uri=", "uri=", "the response lacks username, cnonce, digest-uri or response")]
    [InlineData(
        "qop=auth",
        "charset=ascii",
        "the response requests a protection, an encoding or a nonce count that was not offered")]
    public void Invalid_response_is_rejected_with_the_reason(string right, string wrong, string reason)
    {
        var answer = Respond(OfPureSasl.Replace(right, wrong, StringComparison.Ordinal));

        Assert.Equal((null, null, reason), (answer.Token, answer.Name, answer.Failure));
    }

    [Theory]
    [InlineData("a \"quoted\" \\name", "secret", "utf-8")]
    [InlineData("bob", "пароль", "utf-8")]
    [InlineData("jürgen", "grüße", "latin1")]
    public void Client_and_server_prove_the_password_to_each_other(string user, string password, string encoding)
    {
        const string Service = "zookeeper/zk-sasl-md5";
        var exchange = new DigestMd5Exchange(new(new Dictionary<string, string> { [user] = password }), Nonce);
        var challenge = exchange.Answer([]).Token!.Value.ToArray();
        var response = Encoding.UTF8.GetString(DigestMd5Response.Create(challenge, user, password, Service, "c")!);

        var answer = exchange.Answer(Encoding.GetEncoding(encoding).GetBytes(response));

        Assert.Equal((user, null), (answer.Name, answer.Failure));
        string[] tokens = [Text(answer), "rspauth=" + new string('0', 32), "other=" + Text(answer)[8..], "\""];
        Assert.Equal([true, false, false, false], tokens.Select(token => Proves(token, challenge)));
        Assert.False(Proves(Text(answer), []));

        bool Proves(string token, byte[] after) =>
            DigestMd5Response.ProvesServer(Encoding.ASCII.GetBytes(token), after, user, password, Service, "c");
    }

    [Theory]
    [InlineData("bob", "secret", 1)]
    [InlineData("jürgen", "secret", 2)]
    [InlineData("bob", "grüße", 2)]
    public void User_has_a_second_hash_for_Java_clients_unless_name_and_password_are_ASCII(
        string user, string password, int hashes) => Assert.Equal(
        hashes,
        new DigestMd5Users(new Dictionary<string, string> { [user] = password }).Find(user)!
            .DistinctBy(Convert.ToHexString).Count());

    [Theory]
    [InlineData("nonce=\"n", null)]
    [InlineData("realm=\"r\"", null)]
    [InlineData(",, nonce = n", "realm=\"\",nonce=\"n\"")]
    public void Client_answers_only_a_challenge_with_a_nonce(string challenge, string? repeated)
    {
        var response = DigestMd5Response.Create(Encoding.ASCII.GetBytes(challenge), "bob", "secret", "s", "c");

        var fields = response is null ? null : Encoding.ASCII.GetString(response).Split(',');
        Assert.Equal(repeated, fields is null ? null : $"{fields[2]},{fields[3]}");
    }

    [Fact]
    public void Failure_shortens_the_name_of_an_unknown_user() => Assert.Equal(
        $"there is no user {new string('n', 100)}…",
        Respond(OfPureSasl.Replace("bob", new string('n', 101), StringComparison.Ordinal)).Failure);

    [Fact]
    public void Key_that_hides_unknown_users_authenticates_none()
    {
        var secret = Hash([.. new byte[MD5.HashSizeInBytes], .. ":n0nce:5737086498985134"u8]);
        var request = Hash("AUTHENTICATE:zookeeper/zk-sasl-md5"u8);
        var proof = Hash(Encoding.ASCII.GetBytes($"{secret}:n0nce:00000001:5737086498985134:auth:{request}"));

        var answer = Respond(OfPureSasl[..^proof.Length].Replace("bob", "eve", StringComparison.Ordinal) + proof);

        Assert.Equal((null, null, "there is no user eve"), (answer.Token, answer.Name, answer.Failure));
    }

    [Fact]
    public void Second_response_and_response_over_4096_bytes_are_rejected()
    {
        var exchange = new DigestMd5Exchange(Users, Nonce);
        exchange.Answer([]);
        Assert.Equal("bob", exchange.Answer(Encoding.UTF8.GetBytes(OfJava)).Name);
        Assert.Equal("the exchange has already ended", exchange.Answer(Encoding.UTF8.GetBytes(OfJava)).Failure);

        Assert.Equal("the response has more than 4096 bytes", Respond(OfPureSasl + new string(' ', 4_000)).Failure);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void Corrupted_response_never_throws_or_authenticates_another_user()
    {
        var random = new Random(4);
        for (var i = 0; i < 20_000; i++)
        {
            var bytes = Encoding.UTF8.GetBytes(OfJava);
            for (var changes = random.Next(1, 4); changes > 0; changes--)
            {
                bytes[random.Next(bytes.Length)] = (byte)random.Next(256);
            }

            var exchange = new DigestMd5Exchange(Users, Nonce);
            exchange.Answer([]);
            var answer = exchange.Answer(bytes.AsSpan(0, random.Next(4) == 0 ? random.Next(bytes.Length) : bytes.Length));
            Assert.True(answer.Name is null or "bob", $"{answer.Name} for {Encoding.Latin1.GetString(bytes)}");
            Assert.True(answer.Name is null != answer.Failure is null);
        }
    }

    private static SaslAnswer Respond(string response)
    {
        var exchange = new DigestMd5Exchange(Users, Nonce);
        exchange.Answer([]);
        return exchange.Answer(Encoding.UTF8.GetBytes(response));
    }

    private static string Text(SaslAnswer answer) => Encoding.ASCII.GetString(answer.Token!.Value.Span);

    private static byte[] Md5(ReadOnlySpan<byte> data) => MD5.HashData(data);

    private static string Hash(ReadOnlySpan<byte> data) => Convert.ToHexStringLower(MD5.HashData(data));
}
