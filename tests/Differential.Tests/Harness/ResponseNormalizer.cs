using System.Globalization;
using System.Text;
using GrainKeeper.Differential.Tests.Wire;

namespace GrainKeeper.Differential.Tests.Harness;

/// <summary>Converts a server's frames to text that contains everything that must be equal for both servers.</summary>
internal static class ResponseNormalizer
{
    private const long LongestClockStep = 600_000;
    private static readonly long Begun = DateTimeOffset.UtcNow.ToUnixTimeMilliseconds();

    public static string Event(byte[] frame)
    {
        var reader = new RecordReader(frame);
        var (xid, _, error) = (reader.Int(), reader.Long(), reader.Int());
        return $"EVENT xid={xid} err={error} type={reader.Int()} state={reader.Int()} path={Show(reader.Text())}{Rest(reader)}";
    }

    public static string Of(ComparedServer comparedServer, byte[] frame, WireRequest request)
    {
        var text = new StringBuilder();
        try
        {
            var reader = new RecordReader(frame);
            var (xid, zxid, error) = (reader.Int(), reader.Long(), reader.Int());
            text.Append(CultureInfo.InvariantCulture, $"xid={xid} zxid={comparedServer.Zxid(zxid)} err={error}");
            if (error == 0)
            {
                Body(text, comparedServer, reader, request.Type);
            }
            else if (request.Type == Operation.MultiRead)
            {
                // After an error of a multiRead, ZooKeeper writes the end of the result list without its start. These bytes are not compared.
                reader.Rest();
            }

            return text.Append(Rest(reader)).ToString();
        }
        catch (InvalidDataException e)
        {
            return text.Append($" MALFORMED ({e.Message}) {Convert.ToHexString(frame)}").ToString();
        }
    }

    private static void Body(StringBuilder text, ComparedServer comparedServer, RecordReader reader, int type)
    {
        switch (type)
        {
            case Operation.Create or Operation.Sync:
                text.Append(" path=").Append(Show(reader.Text()));
                break;
            case Operation.Create2 or Operation.CreateContainer or Operation.CreateTtl:
                text.Append(" path=").Append(Show(reader.Text()));
                Stat(text, comparedServer, reader);
                break;
            case Operation.Exists or Operation.SetData or Operation.SetAcl:
                Stat(text, comparedServer, reader);
                break;
            case Operation.GetData:
                text.Append(" data=").Append(Show(reader.Bytes()));
                Stat(text, comparedServer, reader);
                break;
            case Operation.GetChildren:
                Unordered(text, reader);
                break;
            case Operation.GetChildren2:
                Unordered(text, reader);
                Stat(text, comparedServer, reader);
                break;
            case Operation.GetEphemerals:
                Unordered(text, reader);
                break;
            case Operation.GetAcl:
                Identities(text, reader, (r) => string.Create(CultureInfo.InvariantCulture, $" acl={r.Int()}:{r.Text()}:{r.Text()}"));
                Stat(text, comparedServer, reader);
                break;
            case Operation.GetAllChildrenNumber:
                text.Append(CultureInfo.InvariantCulture, $" count={reader.Int()}");
                break;
            case Operation.WhoAmI:
                Identities(text, reader, r => $" who={r.Text()}:{r.Text()}");
                break;
            case Operation.AddWatch:
                text.Append(CultureInfo.InvariantCulture, $" error={reader.Int()}");
                break;
            case Operation.Multi or Operation.MultiRead:
                Parts(text, comparedServer, reader);
                break;
        }
    }

    private static void Parts(StringBuilder text, ComparedServer comparedServer, RecordReader reader)
    {
        while (true)
        {
            var (type, done, error) = (reader.Int(), reader.Bool(), reader.Int());
            if (type == Operation.Create2 && !done)
            {
                // ZooKeeper 3.8 treats a create2 within a multi as a create and omits its stat, which the C client cannot read.
                text.Append(CultureInfo.InvariantCulture, $" | {Operation.Create} done={done} err={error} path={Show(reader.Text())}");
                Stat(new StringBuilder(), comparedServer, reader);
                continue;
            }

            text.Append(CultureInfo.InvariantCulture, $" | {type} done={done} err={error}");
            if (done)
            {
                return;
            }

            if (type == Operation.Error)
            {
                text.Append(CultureInfo.InvariantCulture, $" code={reader.Int()}");
            }
            else
            {
                Body(text, comparedServer, reader, type);
            }
        }
    }

    /// <summary>Writes a stat. Times differ between the servers, but both must be current.</summary>
    private static void Stat(StringBuilder text, ComparedServer comparedServer, RecordReader reader)
    {
        var (czxid, mzxid) = (comparedServer.Zxid(reader.Long()), comparedServer.Zxid(reader.Long()));
        var (ctime, mtime) = (Time(reader.Long(), czxid), Time(reader.Long(), mzxid));
        text.Append(CultureInfo.InvariantCulture, $" stat(czxid={czxid} mzxid={mzxid} ctime={ctime} mtime={mtime}");
        text.Append(CultureInfo.InvariantCulture, $" version={reader.Int()} cversion={reader.Int()} aversion={reader.Int()} owner={comparedServer.Session(reader.Long())}");
        text.Append(CultureInfo.InvariantCulture, $" length={reader.Int()} children={reader.Int()} pzxid={comparedServer.Zxid(reader.Long())})");
    }

    // A node keeps its time from an earlier seed, however long the run takes.
    private static string Time(long time, string zxid)
    {
        var now = DateTimeOffset.UtcNow.ToUnixTimeMilliseconds();
        var earliest = zxid == "old" ? Begun : now;
        return time > earliest - LongestClockStep && time < now + LongestClockStep
            ? "now"
            : time.ToString(CultureInfo.InvariantCulture);
    }

    /// <summary>Sorts lists of children, because they come from hash sets and their order is not part of the contract.</summary>
    private static void Unordered(StringBuilder text, RecordReader reader) =>
        text.Append(" names=").AppendJoin(',', reader.Texts().Select(Show).Order(StringComparer.Ordinal));

    /// <summary>
    /// Sorts identities, because ZooKeeper stores a client's identities in a hash set. Their order also determines that
    /// of the entries which replace "auth" in an ACL.
    /// </summary>
    private static void Identities(StringBuilder text, RecordReader reader, Func<RecordReader, string> read)
    {
        var entries = new List<string>();
        for (var count = reader.Int(); count > 0; count--)
        {
            entries.Add(read(reader));
        }

        text.AppendJoin(null, entries.Order(StringComparer.Ordinal));
    }

    private static string Rest(RecordReader reader) => reader.Remaining > 0 ? " REST=" + reader.Rest() : string.Empty;

    private static string Show(string? text) => text is null ? "null" : "'" + text + "'";

    private static string Show(byte[]? bytes) => bytes is null ? "null" : "'" + Convert.ToHexString(bytes) + "'";
}
