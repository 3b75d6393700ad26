"""The replication stream tells the lane what it has delivered in each bucket."""

from tests.unit.jobs.regions.region_pair import IN_PIECES, synced_pair


async def test_a_transfer_holds_back_only_its_own_bucket():
    async with synced_pair() as pair:
        _, hlc = pair.put("large", IN_PIECES)
        reports = []
        send_piece = pair.peer.send_piece

        def observe(*arguments):
            reports.append(pair.stream.progress())
            return send_piece(*arguments)

        pair.peer.send_piece = observe
        await pair.run()
        assert reports[0].complete_hlc("bucket") < hlc <= reports[0].complete_hlc("other")
        assert pair.stream.progress().complete_hlc() >= hlc
