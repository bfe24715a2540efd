using System.Net.Sockets;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Recipes;
using Npgsql;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>Errors of PostgreSQL and PgBouncer that the tests with real servers do not cause.</summary>
public sealed class DatabaseOutageTests
{
    [Theory]
    [InlineData("57P03", "the database system is starting up", "ProcessStartupPacket", true)]
    [InlineData("53300", "sorry, too many clients already", "InitProcess", true)]
    [InlineData("08P01", "server conn crashed?", null, true)]
    [InlineData("08P01", "query_wait_timeout", null, true)]
    [InlineData("08P01", "no more connections allowed (max_client_conn)", null, true)]
    [InlineData("08P01", "server login has been failing, cached error: database \"a\" does not exist", null, false)]
    [InlineData("08P01", "SASL authentication failed", null, false)]
    [InlineData("08P01", "invalid message format", "pq_getmsgend", false)]
    [InlineData("42501", "permission denied for database \"a\"", "CheckMyDatabase", false)]
    public void Error_has_the_same_class_alone_and_beside_a_host_that_is_down(
        string state, string text, string? routine, bool isOutage)
    {
        var alone = new PostgresException(text, "FATAL", "FATAL", state, routine: routine);
        var down = new NpgsqlException("down", new SocketException((int)SocketError.ConnectionRefused));
        NpgsqlException[] errors = [alone, new("two hosts", new AggregateException(down, alone))];

        Assert.All(errors, error => Assert.Equal(
            (isOutage, isOutage, isOutage),
            (((Exception)error).IsTransient, new InvalidOperationException("wrapped", error).IsTransient,
                error.IsTemporary())));
    }

    [Fact]
    public void Failure_of_another_socket_is_no_outage_of_a_database() =>
        Assert.False(new SocketException((int)SocketError.ConnectionReset).IsTransient);
}
