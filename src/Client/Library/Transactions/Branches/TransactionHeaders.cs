namespace GrainKeeper.Client.Transactions;

/// <summary>The HTTP headers of transactions across services.</summary>
internal static class TransactionHeaders
{
    /// <summary>In a request: a <see cref="CallToken"/>.</summary>
    public const string Token = "GrainKeeper-Transaction";

    /// <summary>In each request with a token: a <see cref="CallHeader"/>.</summary>
    public const string Request = "GrainKeeper-Request";

    /// <summary>In a successful response: one <see cref="Common.AtomicCommit.Programs.BranchVote"/> or more.</summary>
    public const string Vote = "GrainKeeper-Vote";

    /// <summary>Beside votes: the <see cref="Client.Transactions.IncomingRequest.Keys"/>.</summary>
    public const string Separate = "GrainKeeper-Separate";

    /// <summary>In a failed response: the name of a <see cref="JoinFailure"/>.</summary>
    public const string Failure = "GrainKeeper-Failure";

    /// <summary>Names the target of a request in messages. The query and the user's part may have secrets.</summary>
    public static string NameOf(HttpRequestMessage request) => request.RequestUri is { IsAbsoluteUri: true } uri
        ? uri.GetComponents(UriComponents.SchemeAndServer | UriComponents.Path, UriFormat.UriEscaped)
        : "the service";
}
